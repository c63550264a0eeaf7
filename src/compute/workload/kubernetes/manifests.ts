/**
 * Kubernetes manifests for a workload: a Deployment, its PriorityClass and its HorizontalPodAutoscaler. A fenced workload is
 * a StatefulSet, because only that waits for the end of a pod before it starts the replacement.
 */
import { type HealthCheck, requirePattern, type Specification } from '../specification.ts'
import { exportMetric, quantity, type ScalingMetric } from './metrics.ts'
import { toLabelKey, toLabelValue } from './names.ts'
import type { KubernetesSettings } from './options.ts'
import { quoteYaml, yamlLines } from './yaml.ts'

export interface Scaling {
  readonly copiesMin: number
  readonly copiesMax: number
  readonly stabilizationMs: number
  readonly metrics: readonly ScalingMetric[]
}

interface ExportedWorkload extends KubernetesSettings {
  readonly name: string
  readonly copies: number
  readonly specification: Specification
  readonly scaling?: Scaling | undefined
}

const port = 8080
const seconds = (durationMs: number) => Math.ceil(durationMs / 1_000)
const defaultProgressSeconds = 600

/** @throws {InvalidArgumentError} */
export function kubernetesYaml(exported: ExportedWorkload): string {
  const { name, copies, specification, scaling } = exported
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
  const metrics = scaling?.metrics.map((metric) => exportMetric(metric, name)) ?? []
  const specs = metrics.map((metric) => metric.spec)
  const documents = [
    priorityClassName && {
      apiVersion: 'scheduling.k8s.io/v1',
      kind: 'PriorityClass',
      metadata: { name: priorityClassName },
      value: priority,
    },
    { ...target, metadata: { name, labels }, spec },
    scaling && buildAutoscaler({ ...target, name }, scaling, specs),
  ]
  const notes = [...labelNotes(needs.labels), ...metrics.flatMap((metric) => metric.notes)]
  return (
    notes.map((note) => `# ${note}\n`).join('') +
    documents
      .flatMap((document) => (document ? `${yamlLines(document).join('\n')}\n` : []))
      .join('---\n')
  )
}

function labelNotes(labels: Readonly<Record<string, string>>): string[] {
  return Object.entries(labels).flatMap(([key, value]) => {
    const [original, valid] = [`${key}=${value}`, `${toLabelKey(key)}=${toLabelValue(value)}`]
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
  const { specification, isRestricted, runAsUser } = exported
  const labels = Object.entries(specification.needs.labels)
  return {
    nodeSelector: Object.fromEntries(
      labels.map(([key, value]) => [toLabelKey(key), toLabelValue(value)]),
    ),
    // With 0, the pod is deleted from the API before it has ended, and its replacement starts beside it.
    terminationGracePeriodSeconds: Math.max(1, seconds(specification.drainMs)),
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
  specification,
}: ExportedWorkload): object {
  const { command, needs, health } = specification
  return {
    name,
    image,
    // Kubernetes expands `$(NAME)`, and reads `$$` as one `$`.
    command: command.map((word) => word.split('$').join('$$')),
    env: [
      { name: 'HOLDFAST_SERVICE', value: name },
      { name: 'HOLDFAST_INSTANCE', valueFrom: { fieldRef: { fieldPath: 'metadata.name' } } },
      ...(health ? [{ name: 'PORT', value: String(port) }] : []),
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
    ...(health && buildProbes(name, health)),
  }
}

/** Liveness by HTTP would restart a pod that answers 503 because its database is unavailable. */
function buildProbes(name: string, { path, everyMs, startMs }: Required<HealthCheck>): object {
  const expected = 'one leading "/", because the kubelet takes what follows "//" for a host'
  requirePattern(`health.path of the workload "${name}"`, path, /^(?!\/\/)/, expected)
  const times = { periodSeconds: seconds(everyMs), timeoutSeconds: seconds(everyMs) }
  return {
    ports: [{ name: 'http', containerPort: port }],
    readinessProbe: { httpGet: { path, port }, ...times },
    livenessProbe: { tcpSocket: { port }, initialDelaySeconds: seconds(startMs), ...times },
  }
}

function buildAutoscaler(
  scaleTargetRef: { readonly name: string },
  scaling: Scaling,
  metrics: readonly object[],
): object {
  return {
    apiVersion: 'autoscaling/v2',
    kind: 'HorizontalPodAutoscaler',
    metadata: { name: scaleTargetRef.name },
    spec: {
      scaleTargetRef,
      // Zero needs a feature gate.
      minReplicas: Math.max(1, scaling.copiesMin),
      maxReplicas: scaling.copiesMax,
      metrics,
      behavior: { scaleDown: { stabilizationWindowSeconds: seconds(scaling.stabilizationMs) } },
    },
  }
}
