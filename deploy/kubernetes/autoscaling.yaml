# Lets a StatefulSet of datanodes follow the advice of metasrv. It needs KEDA, and a Prometheus that
# scrapes the members. See docs/platform.md.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: datanodes
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: datanodes}
  # The same numbers as in: metactl scheduler limits --min-datanodes 3 --max-datanodes 9
  minReplicaCount: 3
  maxReplicaCount: 9
  advanced:
    horizontalPodAutoscalerConfig:
      behavior:
        # A pod that has just started must have time to register.
        scaleDown: {stabilizationWindowSeconds: 600}
  triggers:
    - type: prometheus
      metricType: AverageValue
      metadata:
        serverAddress: http://prometheus:9090
        query: max(metasrv_datanodes_wanted{job="metasrv"})
        threshold: "1"
        # Without a metasrv leader, the metric is absent. That must not count as 0.
        ignoreNullValues: "false"
---
# Drains the last datanode when metasrv advises to remove it. Only then does the metric fall.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: metasrv-follow
spec:
  schedule: "*/5 * * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 0
      activeDeadlineSeconds: 240
      template:
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: follow
              image: metasrv
              command: [metactl, decision, follow, --require-ordinals]
              env:
                - {name: METACTL_ENDPOINTS, value: "metasrv:3002"}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
