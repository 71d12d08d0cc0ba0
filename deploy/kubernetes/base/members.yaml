apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: metasrv
  labels: {app.kubernetes.io/name: metasrv}
spec:
  # For more members, see ../README.md. Change the number here: "kubectl apply" undoes
  # "kubectl scale".
  replicas: 3
  serviceName: metasrv-members
  # A new cluster waits for all of its founders, so they must start together. An update replaces one
  # member at a time, the last one first, and waits until it is ready. It doesn't check the members
  # that it has yet to replace, so "metactl status" must exit with 0 before an update.
  podManagementPolicy: Parallel
  # An update goes on only after the new pod has stayed ready for so long. By then, clients have
  # found its new address, and a member that fails soon after its start has stopped the update.
  minReadySeconds: 30
  selector:
    matchLabels: {app.kubernetes.io/name: metasrv}
  template:
    metadata:
      labels: {app.kubernetes.io/name: metasrv}
    spec:
      # A member hands the leadership over, and ends its requests, before it stops.
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      # Two members on one machine would fail together, and nobody could write.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: metasrv}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: metasrv}
      containers:
        - name: metasrv
          image: metasrv
          # The image has the same entrypoint. With this line, "kubectl apply" undoes ../paused.yaml.
          command: [metasrv]
          args: [server, --config, /etc/metasrv/$(POD_NAME).toml]
          envFrom:
            - configMapRef: {name: metasrv}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            # Names, because a pod has another address after each start.
            - name: METASRV_ADVERTISE_RAFT_ADDR
              value: $(POD_NAME).metasrv-members:3003
            - name: METASRV_ADVERTISE_GRPC_ADDR
              value: $(POD_NAME).metasrv-members.$(NAMESPACE).svc:3002
            # A folder below the volume, which may have files of its own, such as lost+found.
            - name: METASRV_DATA_DIR
              value: /var/lib/metasrv/data
          ports:
            - {name: grpc, containerPort: 3002}
            - {name: raft, containerPort: 3003}
            - {name: http, containerPort: 3004}
          # /livez answers also while a member opens its data, however long that takes.
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          resources:
            requests: {cpu: 500m, memory: 512Mi}
            # Allow the state a quarter of this: metactl config set state-quota 512MiB
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/metasrv}
            - {name: config, mountPath: /etc/metasrv, readOnly: true}
      volumes:
        - name: config
          configMap: {name: metasrv-members}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
