# Three ZooKeeper servers in one namespace. Clients in that namespace connect to zookeeper:2181.
apiVersion: v1
kind: Service
metadata:
  name: zookeeper
spec:
  selector:
    app: zookeeper
  ports:
  - name: client
    port: 2181
---
# Gives each server a DNS name that peers can resolve before it is ready.
apiVersion: v1
kind: Service
metadata:
  name: zookeeper-servers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app: zookeeper
  ports:
  - name: client
    port: 2181
  - name: quorum
    port: 2888
  - name: election
    port: 3888
---
# Three servers tolerate one failure.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: zookeeper
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: zookeeper
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: zookeeper
spec:
  serviceName: zookeeper-servers
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: zookeeper
  template:
    metadata:
      labels:
        app: zookeeper
    spec:
      # Service links would inject variables that look like configuration.
      enableServiceLinks: false
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app: zookeeper
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
      - name: zookeeper
        image: registry.example/quorate:0.1.0
        # zookeeper-0 is server 1.
        command:
        - bash
        - -c
        - ZOO_MY_ID=$((${HOSTNAME##*-} + 1)) exec /docker-entrypoint.sh zkServer.sh start-foreground
        env:
        - name: ZOO_SERVERS
          value: >-
            server.1=zookeeper-0.zookeeper-servers:2888:3888;2181
            server.2=zookeeper-1.zookeeper-servers:2888:3888;2181
            server.3=zookeeper-2.zookeeper-servers:2888:3888;2181
        - name: ZOO_DATA_LOG_DIR
          value: /data
        - name: ZOO_4LW_COMMANDS_WHITELIST
          value: srvr,ruok
        - name: ZOO_AUTOPURGE_PURGEINTERVAL
          value: "24"
        ports:
        - name: client
          containerPort: 2181
        - name: quorum
          containerPort: 2888
        - name: election
          containerPort: 3888
        # Checks only this server: a restart does not fix quorum loss.
        livenessProbe:
          exec:
            command:
            - sh
            - -c
            - test "$(echo ruok | nc -w 5 127.0.0.1 2181)" = imok
          failureThreshold: 8
          initialDelaySeconds: 10
          periodSeconds: 10
          timeoutSeconds: 10
        # Succeeds only while the server is serving.
        readinessProbe:
          exec:
            command:
            - zkServer.sh
            - status
          periodSeconds: 5
          timeoutSeconds: 10
        resources:
          requests:
            cpu: 100m
            memory: 128Mi
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop:
            - ALL
        volumeMounts:
        - name: data
          mountPath: /data
  volumeClaimTemplates:
  - metadata:
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 10Gi
