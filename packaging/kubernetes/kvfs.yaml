# What Kubernetes needs to get volumes from kvfs. See operations/kubernetes.md in the manual.
---
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: kvfs
spec:
  attachRequired: false
  podInfoOnMount: false
  fsGroupPolicy: File
  volumeLifecycleModes: [Persistent]
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: kvfs
provisioner: kvfs
reclaimPolicy: Delete
volumeBindingMode: Immediate
allowVolumeExpansion: true
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: kvfs-provisioner
  namespace: kube-system
automountServiceAccountToken: false
---
# The provisioner runs outside Kubernetes, so it needs a token that is not tied to a pod.
apiVersion: v1
kind: Secret
metadata:
  name: kvfs-provisioner
  namespace: kube-system
  annotations:
    kubernetes.io/service-account.name: kvfs-provisioner
type: kubernetes.io/service-account-token
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: kvfs-provisioner
rules:
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, patch]
  - apiGroups: [""]
    resources: [persistentvolumeclaims/status]
    verbs: [patch]
  - apiGroups: [""]
    resources: [events]
    verbs: [create, patch]
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: kvfs-provisioner
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: kvfs-provisioner
subjects:
  - kind: ServiceAccount
    name: kvfs-provisioner
    namespace: kube-system
