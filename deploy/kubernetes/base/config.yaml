# Settings that all members share. "metasrv config default" prints all there are: log-level is
# METASRV_LOG_LEVEL here. After a change, see ../README.md.
apiVersion: v1
kind: ConfigMap
metadata:
  name: metasrv
  labels: {app.kubernetes.io/name: metasrv}
data:
  METASRV_GRPC_ADDR: 0.0.0.0:3002
  METASRV_RAFT_ADDR: 0.0.0.0:3003
  METASRV_HTTP_ADDR: 0.0.0.0:3004
  # Plaintext: whoever reaches a member can read and change the metadata. deploy/kubernetes/tls has
  # the same cluster with encryption.
  METASRV_INSECURE: "true"
  # The founders. Only members without data read this list, so it stays as it is.
  METASRV_INITIAL_CLUSTER: >-
    metasrv-0=metasrv-0.metasrv-members:3003,
    metasrv-1=metasrv-1.metasrv-members:3003,
    metasrv-2=metasrv-2.metasrv-members:3003
---
# The configuration file of each pod. The variables above win over these files, so a setting belongs
# in one place only. A member that replaces another one in the same pod needs a new id.
apiVersion: v1
kind: ConfigMap
metadata:
  name: metasrv-members
  labels: {app.kubernetes.io/name: metasrv}
data:
  metasrv-0.toml: |
    member-id = "metasrv-0"
    initial-cluster-state = "new"
  metasrv-1.toml: |
    member-id = "metasrv-1"
    initial-cluster-state = "new"
  metasrv-2.toml: |
    member-id = "metasrv-2"
    initial-cluster-state = "new"
