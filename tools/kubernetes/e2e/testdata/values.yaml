# Several releases must fit on a machine with two cores.
example: {enabled: true}
members:
  resources: {requests: {cpu: 50m}}
datanodes:
  resources: {requests: {cpu: 50m}, limits: {cpu: 500m}}
frontends:
  resources: {requests: {cpu: 30m}}
