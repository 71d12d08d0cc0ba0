apiVersion: v1
kind: Pod
metadata: {name: writer, labels: {app: writer}}
spec:
  terminationGracePeriodSeconds: 1
  securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
  containers:
    - name: writer
      image: IMAGE
      command: [writer, "-write=SCHEME://metasrv-frontends:4000/write?db=public", -certs=CERTS]
      readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1}
      resources: {requests: {cpu: 20m}}
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      volumeMounts: [{name: tls, mountPath: /tls}]
  restartPolicy: Never
  volumes:
    - name: tls
      secret: {secretName: metasrv-reader-tls, optional: true}
