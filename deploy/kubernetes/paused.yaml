# kubectl patch statefulset metasrv --patch-file deploy/kubernetes/paused.yaml
# Pods keep their volumes and settings, but run no member. So "metasrv restore" and "metasrv recover"
# can run in them: see README.md. "kubectl apply" undoes this patch.
spec:
  template:
    spec:
      containers:
        - name: metasrv
          # The image has no sleep. This command waits for a member in its own pod, which never starts.
          command: [metactl]
          args: [status, --wait, 168h]
          livenessProbe: null
          readinessProbe: null
