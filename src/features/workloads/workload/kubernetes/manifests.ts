/**
 * Kubernetes manifests for a workload: a Deployment, its PriorityClass, its Service and its autoscaler. A fenced workload is
 * a StatefulSet, because only that waits for the end of a pod before it starts the replacement.
 */
import { InvalidArgumentError } from '../../../../core/errors/errors.ts'
import { type HealthCheck, requirePattern, type Specification } from '../specification.ts'
import { exportAutoscaler } from './autoscalers.ts'
import { quantity, type Scaling } from './metrics.ts'
import { toLabelKey, toLabelValue, toServiceName } from './names.ts'
import type { KubernetesSettings } from './options.ts'
import { quoteYaml, yamlLines } from './yaml.ts'

interface ExportedWorkload extends KubernetesSettings {
  readonly name: string
  readonly copies: number
  readonly specification: Specification
  readonly scaling?: Scaling | undefined
}

const port = 8080
const seconds = (durationMs: number) => Math.ceil(durationMs / 1_000)
const defaultProgressSeconds = 600
/** A pod that stops still gets requests until all machines have removed it from the Service. */
const preStopSeconds = 5

/** @throws {InvalidArgumentError} */
export function kubernetesYaml(exported: ExportedWorkload): string {
  const { name, copies, specification, scaling, hasService, keda } = exported
  if (keda !== undefined && scaling === undefined) {
    throw new InvalidArgumentError(
      `keda of the workload "${name}" is set, but it has no autoscaler; call autoscaler() before toKubernetes()`,
    )
  }
  const { priority, fence, needs, steadyMs } = specification
  const labels = { 'app.kubernetes.io/name': name }
  const selector = { matchLabels: labels }
  const target = { apiVersion: 'apps/v1', kind: fence ? 'StatefulSet' : 'Deployment' }
  // The value of a class cannot be changed, so it is part of the name.
  const priorityClassName =
    priority === 0 ? undefined : `holdfast-${priority < 0 ? 'minus' : ''}${priority}`
  const spec = {
    // With an autoscaler, each `kubectl apply` of a number would undo its work.
    replicas: scaling ? undefined : copies,
    minReadySeconds: steadyMs && seconds(steadyMs),
    selector,
    ...(fence
      ? { serviceName: name, podManagementPolicy: 'Parallel' }
      : buildRollout(specification)),
    template: {
      metadata: { labels },
      spec: { priorityClassName, ...buildPod(exported, selector) },
    },
  }
  const autoscaler = scaling && exportAutoscaler({ ...target, name }, scaling, keda)
  const serviceName = hasService ? toServiceName(name) : undefined
  const documents = [
    priorityClassName && {
      apiVersion: 'scheduling.k8s.io/v1',
      kind: 'PriorityClass',
      metadata: { name: priorityClassName },
      value: priority,
    },
    { ...target, metadata: { name, labels }, spec },
    serviceName && buildService(serviceName, labels),
    autoscaler?.document,
  ]
  const notes = [
    ...labelNotes(needs.labels),
    ...(serviceName && serviceName !== name
      ? [`A Service must begin with a letter, so its name is ${serviceName}.`]
      : []),
    ...(autoscaler?.notes ?? []),
  ]
  return (
    notes.map((note) => `# ${note}\n`).join('') +
    documents
      .flatMap((document) => (document ? `${yamlLines(document).join('\n')}\n` : []))
      .join('---\n')
  )
}

function labelNotes(labels: Readonly<Record<string, string>>): string[] {
  return Object.entries(labels).flatMap(([key, value]) => {
    const original = `${key}=${value}`
    const valid = `${toLabelKey(key)}=${toLabelValue(value)}`
    return original === valid
      ? []
      : `${quoteYaml(original)} is not a valid label. Label the nodes ${valid}`
  })
}

/** A deadline within `minReadySeconds` is refused, and one within the start would fail a healthy rollout. */
function buildRollout({ health, steadyMs = 0 }: Specification): object {
  const readySeconds = seconds(health?.startMs ?? 0) + seconds(steadyMs)
  const isSlow = readySeconds > defaultProgressSeconds / 2
  return {
    progressDeadlineSeconds: isSlow ? readySeconds + defaultProgressSeconds : undefined,
    strategy: { rollingUpdate: { maxSurge: 1, maxUnavailable: 0 } },
  }
}

function buildPod(exported: ExportedWorkload, labelSelector: object): object {
  const { specification, isRestricted, runAsUser, hasService } = exported
  const labels = Object.entries(specification.needs.labels)
  return {
    nodeSelector: Object.fromEntries(
      labels.map(([key, value]) => [toLabelKey(key), toLabelValue(value)]),
    ),
    // With 0, the pod is deleted from the API before it has ended, and its replacement starts beside it.
    terminationGracePeriodSeconds:
      Math.max(1, seconds(specification.drainMs)) + (hasService ? preStopSeconds : 0),
    securityContext: {
      runAsUser,
      ...(isRestricted && { runAsNonRoot: true, seccompProfile: { type: 'RuntimeDefault' } }),
    },
    topologySpreadConstraints: [
      {
        maxSkew: 1,
        topologyKey: 'kubernetes.io/hostname',
        whenUnsatisfiable: 'ScheduleAnyway',
        labelSelector,
      },
    ],
    containers: [buildContainer(exported)],
  }
}

function buildContainer({
  name,
  image,
  isRestricted,
  envSecret,
  hasService,
  specification,
}: ExportedWorkload): object {
  const { command, needs, health } = specification
  const listens = hasService || health !== undefined
  return {
    name,
    image,
    // Kubernetes expands `$(NAME)`, and reads `$$` as one `$`.
    command: command.map((word) => word.split('$').join('$$')),
    env: [
      { name: 'HOLDFAST_SERVICE', value: name },
      { name: 'HOLDFAST_INSTANCE', valueFrom: { fieldRef: { fieldPath: 'metadata.name' } } },
      ...(listens ? [{ name: 'PORT', value: String(port) }] : []),
    ],
    ...(envSecret && { envFrom: [{ secretRef: { name: envSecret } }] }),
    resources: {
      requests: {
        cpu: needs.cpu > 0 ? quantity(needs.cpu) : undefined,
        memory: needs.memoryMb > 0 ? `${needs.memoryMb}Mi` : undefined,
      },
    },
    ...(isRestricted && {
      securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: ['ALL'] } },
    }),
    ...(listens && { ports: [{ name: 'http', containerPort: port }] }),
    ...(hasService && {
      // A health check replaces this probe.
      readinessProbe: { tcpSocket: { port } },
      lifecycle: { preStop: { sleep: { seconds: preStopSeconds } } },
    }),
    ...(health && buildProbes(name, health)),
  }
}

/** Liveness by HTTP would restart a pod that answers 503 because its database is unavailable. */
function buildProbes(name: string, { path, everyMs, startMs }: Required<HealthCheck>): object {
  const expected = 'one leading "/", because the kubelet takes what follows "//" for a host'
  requirePattern(`health.path of the workload "${name}"`, path, /^(?!\/\/)/, expected)
  const times = { periodSeconds: seconds(everyMs), timeoutSeconds: seconds(everyMs) }
  return {
    readinessProbe: { httpGet: { path, port }, ...times },
    livenessProbe: { tcpSocket: { port }, initialDelaySeconds: seconds(startMs), ...times },
  }
}

function buildService(name: string, labels: object): object {
  return {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name, labels },
    spec: { selector: labels, ports: [{ name: 'http', port: 80, targetPort: 'http' }] },
  }
}
