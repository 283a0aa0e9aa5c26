apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "gossip.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Nodes must reach each other before they can become ready.
  publishNotReadyAddresses: true
  selector: {{- include "gossip.selector" . | nindent 4 }}
  ports:
    - { name: grpc, port: 7001 }
    - { name: http, port: 7080 }
    - { name: metrics, port: 9100 }
