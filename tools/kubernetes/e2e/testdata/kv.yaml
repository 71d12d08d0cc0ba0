commonLabels: {test: own-database}
copyZones: true
disruptionBudgets: simple
tmpVolume: none
tls: {enabled: true}
members:
  replicas: 1
  resources: {requests: {cpu: 50m}}
datanodes:
  enabled: true
  command: [kv]
  args: [-id=auto, -dir=/var/lib/datanode/data, "-addr=0.0.0.0:4001", -cacert=/etc/metasrv-tls/ca.crt,
    -cert=/etc/metasrv-tls/tls.crt, -key=/etc/metasrv-tls/tls.key, serve]
  resources: {requests: {cpu: 30m}}
tableBackup:
  schedule: "* * * * *"
  existingClaim: backups
  resources: {requests: {cpu: 20m}}
