# A three-member ensemble as a StatefulSet:  kubectl apply -f docker/kubernetes/oxkeeper.yaml
# Clients connect to oxkeeper:2181. A member's server id is its pod ordinal plus one: oxkeeper-0 is server.1.
#
# WARNING: before you apply this file to an ensemble from the manifest of 1.3.0 or earlier, label its running pods.
# Otherwise the Services lose them, and no client or member can connect until you do:
#   kubectl label pods -l 'app.kubernetes.io/name=oxkeeper,!app.kubernetes.io/instance' oxkeeper/ensemble=manifest
#
# For a new ensemble of another size, set `replicas` and ZOO_REPLICAS to the same number before the first apply.
#
# WARNING: resize a running ensemble by only one member at a time, and follow the steps in docs/reference/helm-chart.md.
# Going from 3 to 5 in one step lets the old and the new server list each form a quorum during the rolling restart.
# The result is two leaders and permanently diverged data.
apiVersion: v1
kind: Service
metadata:
  name: oxkeeper-headless
  labels: {app.kubernetes.io/name: oxkeeper}
spec:
  clusterIP: None
  # Members must resolve each other's names to form a quorum, before any of them is ready.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: oxkeeper, oxkeeper/ensemble: manifest}
  ports:
    - {name: client, port: 2181, targetPort: client}
    - {name: quorum, port: 2888, targetPort: quorum}
    - {name: election, port: 3888, targetPort: election}
---
apiVersion: v1
kind: Service
metadata:
  name: oxkeeper
  labels: {app.kubernetes.io/name: oxkeeper}
spec:
  selector: {app.kubernetes.io/name: oxkeeper, oxkeeper/ensemble: manifest}
  ports:
    - {name: client, port: 2181, targetPort: client}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: oxkeeper
  labels: {app.kubernetes.io/name: oxkeeper}
spec:
  # A three-member ensemble tolerates the loss of one member.
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: oxkeeper, oxkeeper/ensemble: manifest}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: oxkeeper
  labels: {app.kubernetes.io/name: oxkeeper}
spec:
  serviceName: oxkeeper-headless
  # Must match ZOO_REPLICAS. Read the warning at the top before you change it.
  replicas: 3
  # Start all pods together: no pod becomes ready until a quorum is running.
  podManagementPolicy: Parallel
  # The pause between two restarts. It must exceed the time for which the cluster's DNS caches a pod's old address.
  minReadySeconds: 35
  # With an explicit partition, a pod that you delete during a rollout comes back with the new template.
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
  # Kubernetes does not let this selector change. A StatefulSet controls only the pods with its own name.
  selector:
    matchLabels: {app.kubernetes.io/name: oxkeeper}
  template:
    metadata:
      # The pods of the Helm chart have the first label too.
      labels: {app.kubernetes.io/name: oxkeeper, oxkeeper/ensemble: manifest}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "7000"
    spec:
      # The limit of the preStop hook.
      terminationGracePeriodSeconds: 300
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: oxkeeper, oxkeeper/ensemble: manifest}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: oxkeeper, oxkeeper/ensemble: manifest}
      containers:
        - name: oxkeeper
          image: oxkeeper:latest
          imagePullPolicy: IfNotPresent
          env:
            - {name: ZOO_MY_ID, value: ordinal}
            - {name: ZOO_REPLICAS, value: "3"}
            - {name: ZOO_SERVICE, value: oxkeeper-headless}
            - {name: ZOO_AUTOPURGE_PURGEINTERVAL, value: "1"}
            - {name: ZOO_4LW_COMMANDS_WHITELIST, value: "srvr,mntr,ruok"}
            # quorumListenOnAllIPs: a pod's own DNS name may not resolve yet when the server binds its ports.
            # memoryBudgetInMb: 70 % of the memory limit below. Change both together.
            # txnLog.volatile: /datalog is on the claim, so a stop needs no snapshot.
            - name: ZOO_CFG_EXTRA
              value: >-
                txnLog.volatile=false
                quorumListenOnAllIPs=true
                memoryBudgetInMb=1433
                metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
                metricsProvider.httpPort=7000
            - {name: OXKEEPER_LOG_FORMAT, value: json}
          ports:
            - {name: client, containerPort: 2181}
            - {name: quorum, containerPort: 2888}
            - {name: election, containerPort: 3888}
            - {name: admin, containerPort: 8080}
            - {name: metrics, containerPort: 7000}
          # Kubernetes restarts the next pod even if another one is down. This keeps a member running while the quorum
          # needs it. `status` exits with 2 if there is no quorum, and the Service is gone if the ensemble is being deleted.
          lifecycle:
            preStop:
              exec:
                command:
                  - bash
                  - -c
                  - |
                    ask() { oxkeeper status --response-timeout 3 "$@" >/dev/null; echo $?; }
                    while getent hosts "$ZOO_SERVICE" && [ "$(ask --can-stop "$(cat /data/myid)")" = 1 ] && [ "$(ask)" != 2 ]; do sleep 1; done >/dev/null
          startupProbe:
            exec: {command: [healthcheck.sh, alive]}
            periodSeconds: 2
            timeoutSeconds: 6
            failureThreshold: 150
          livenessProbe:
            exec: {command: [healthcheck.sh, alive]}
            periodSeconds: 10
            timeoutSeconds: 6
            failureThreshold: 6
          readinessProbe:
            exec: {command: [healthcheck.sh]}
            periodSeconds: 5
            timeoutSeconds: 6
            failureThreshold: 3
          resources:
            requests: {cpu: 250m, memory: 256Mi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: data, mountPath: /datalog, subPath: datalog}
            - {name: conf, mountPath: /conf}
            - {name: scratch, mountPath: /tmp}
      volumes:
        - {name: conf, emptyDir: {}}
        - {name: scratch, emptyDir: {}}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: {app.kubernetes.io/name: oxkeeper}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
