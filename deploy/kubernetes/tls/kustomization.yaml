# kubectl apply -k deploy/kubernetes/tls
# The cluster of ../base with encrypted connections. ../README.md says how to create the Secret.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../base]
patches: [{path: members.yaml}]
