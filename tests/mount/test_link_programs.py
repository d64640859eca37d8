"""test_link_programs.py - programs that need hard links or an upper layer leave the same tree as on a local disk."""
import collections
import os
import pathlib
import subprocess
import tempfile

from kvtest import Claims, Cluster, eq, need_root

TREE = "mkdir -p src/d; echo one > src/a; ln src/a src/d/b; seq 30000 > src/c; ln -s a src/s\n"
SCRIPTS = {
    "cp -al": TREE + "cp -al src copy; echo more >> copy/a; rm src/c",
    "tar -x": TREE + "tar -cf $AWAY/t.tar src; mkdir out; tar -C out -xf $AWAY/t.tar",
    "rsync -H": TREE + "rsync -aH src/ copy/",
    "dpkg -x": TREE + """
        cp -a src $AWAY/package; mkdir $AWAY/package/DEBIAN
        printf 'Package: p\\nVersion: 1\\nArchitecture: all\\nMaintainer: m\\nDescription: d\\n' \\
            > $AWAY/package/DEBIAN/control
        dpkg-deb -b $AWAY/package $AWAY/p.deb; dpkg -x $AWAY/p.deb out""",
    "git clone --local": """
        git init -q --template= a; echo text > a/file; git -C a add file; git -C a commit -qm first
        git clone -q --template= --local a b; git -C b fsck; mv a/.git/objects a/objects; mv b/.git/objects b/objects
        rm -r a/.git b/.git""",
    "ssh-keygen -R": """
        key='ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAB'
        printf '%s %s\\n' one.example "$key" two.example "$key" > known_hosts
        ssh-keygen -f known_hosts -R one.example; test "$(wc -l < known_hosts)" = 1""",
    "maildir delivery": """
        mkdir tmp new cur
        for i in 1 2 3; do echo "mail $i" > tmp/$i; sync tmp/$i; ln tmp/$i new/$i; rm tmp/$i; done
        ln new/2 cur/2:2,S; rm new/2""",
    "a week of rotating rsync --link-dest backups": TREE + """
        for day in 1 2 3 4 5 6 7 8 9; do
            echo $day >> src/daily; seq $day > src/d/new$day; rm -f src/d/new$((day - 3))
            rm -rf day.6
            for i in 5 4 3 2 1 0; do test ! -d day.$i || mv day.$i day.$((i + 1)); done
            rsync -aH --link-dest="$PWD/day.1" src/ day.0/
        done
        test "$(stat -c %h day.6/c)" = 7""",
    "a build on an overlay": """
        mkdir -p $AWAY/lower/{old,again,moved} $AWAY/merged upper work; cd $AWAY/lower; touch old/a again/a moved/a gone
        echo 'int main(void) { return 1; }' > main.c; printf 'main: main.o\\n' > Makefile; cd -
        layers=lowerdir=$AWAY/lower,upperdir=$PWD/upper,workdir=$PWD/work
        mount -t overlay overlay -o $layers,redirect_dir=on $AWAY/merged
        (cd $AWAY/merged; sed -i s/1/0/ main.c; make -s; ./main
         rm -r old again gone main.o; mkdir again; mv moved there
         echo 'all:' >> Makefile; ln main same; truncate -s 9 same
         exec 3> temporary; rm temporary; python3 -c 'import os; os.ftruncate(3, 9)'; find . | sort > $AWAY/seen)
        umount $AWAY/merged; cp $AWAY/seen .; rm -r work; find upper -type c -exec rm {} + -exec touch {} +""",
}
GIT = {f"GIT_{role}_{what}": value for role in ("AUTHOR", "COMMITTER")
       for what, value in (("NAME", "test"), ("EMAIL", "test@example.org"), ("DATE", "2001-01-01T00:00:00Z"))}


def run(script, directory):
    directory.mkdir()
    with tempfile.TemporaryDirectory() as away:
        done = subprocess.run(["unshare", "-m", "bash", "-ec", script], cwd=directory, capture_output=True, text=True,
                              env=os.environ | GIT | {"AWAY": away, "HOME": away}, timeout=200)
    eq(done.returncode, 0, done.stderr)


def files_of(top):
    """For each file: its names, link count, mode and contents."""
    names, files = collections.defaultdict(list), {}
    for path in sorted(p for p in top.rglob("*") if p.is_symlink() or not p.is_dir()):
        st = path.lstat()
        names[st.st_ino].append(str(path.relative_to(top)))
        files[st.st_ino] = st.st_nlink, st.st_mode, os.readlink(path) if path.is_symlink() else path.read_bytes()
    return {tuple(names[number]): file for number, file in files.items()}


with Claims() as t, Cluster(fsync="never") as c, tempfile.TemporaryDirectory(dir="/var/tmp") as disk:
    need_root()
    m, n = (c.mount(name, ["timeout=30"]).path for name in "mn")
    for i, (what, script) in enumerate(SCRIPTS.items()):
        with t.claim(what):
            for top in pathlib.Path(disk), m:
                run(script, top / str(i))
            want = files_of(pathlib.Path(disk, str(i)))
            assert want
            got = files_of(n / str(i))
            eq(set(got) ^ set(want), set())
            eq(got, want)
