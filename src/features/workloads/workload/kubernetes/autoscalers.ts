/**
 * The autoscaler of a workload as a HorizontalPodAutoscaler, or as a ScaledObject of KEDA.
 */
import {
  type AgeMetric,
  ageSeries,
  type ExportedMetric,
  exportMetric,
  promqlString,
  type Scaling,
  type ScalingMetric,
} from './metrics.ts'
import { toSeriesName } from './names.ts'
import type { KedaOptions } from './options.ts'
import { quoteYaml } from './yaml.ts'

export interface ScaleTarget {
  readonly apiVersion: string
  readonly kind: string
  readonly name: string
}

export interface ExportedAutoscaler {
  readonly document: object
  readonly notes: readonly string[]
}

export function exportAutoscaler(
  scaleTargetRef: ScaleTarget,
  { copiesMin, copiesMax, stabilizationMs, metrics }: Scaling,
  keda: KedaOptions | undefined,
): ExportedAutoscaler {
  const { name } = scaleTargetRef
  const exported = metrics.map((metric) =>
    keda ? exportTrigger(metric, name, keda) : exportMetric(metric, name),
  )
  const specs = exported.map(({ spec }) => spec)
  const notes = [...exported.flatMap((metric) => metric.notes), ...handoverNotes(scaleTargetRef)]
  // The pods report the metrics, so nothing would scale up from zero.
  const minReplicas = Math.max(1, copiesMin)
  const behavior = { scaleDown: { stabilizationWindowSeconds: Math.ceil(stabilizationMs / 1_000) } }
  if (keda === undefined) {
    const spec = { scaleTargetRef, minReplicas, maxReplicas: copiesMax, metrics: specs, behavior }
    const type = { apiVersion: 'autoscaling/v2', kind: 'HorizontalPodAutoscaler' }
    return { document: { ...type, metadata: { name }, spec }, notes }
  }
  const document = {
    apiVersion: 'keda.sh/v1alpha1',
    kind: 'ScaledObject',
    // KEDA takes over the HorizontalPodAutoscaler of an earlier export. Otherwise it would refuse the object.
    metadata: { name, annotations: { 'scaledobject.keda.sh/transfer-hpa-ownership': 'true' } },
    spec: {
      scaleTargetRef,
      minReplicaCount: minReplicas,
      maxReplicaCount: copiesMax,
      advanced: { horizontalPodAutoscalerConfig: { name, behavior } },
      triggers: specs,
    },
  }
  return { document, notes }
}

/**
 * `kubectl apply` resets a field that the previous manifest had, and sets one that this manifest has. So no manifest can keep
 * the present number of pods while the cluster remembers that `replicas` was applied.
 */
function handoverNotes({ apiVersion, kind, name }: ScaleTarget): string[] {
  const object = `${kind.toLowerCase()} ${name}`
  const template = `{"apiVersion":"${apiVersion}","kind":"${kind}","metadata":{"name":"${name}"},"spec":{"replicas":{{.spec.replicas}} }}`
  return [
    `If ${name} runs without an autoscaler, applying this resets it to one pod. To keep its pods, first run once:`,
    `$ kubectl annotate ${object} kubectl.kubernetes.io/last-applied-configuration-`,
    'Or, if you apply with --server-side:',
    `$ kubectl get ${object} -o go-template='${template}' | kubectl apply --server-side --field-manager=handover -f -`,
  ]
}

function exportTrigger(metric: ScalingMetric, workload: string, keda: KedaOptions): ExportedMetric {
  if (metric.kind === 'cpu') {
    const metadata = { value: String(Math.round(metric.share * 100)) }
    return { spec: { type: 'cpu', metricType: 'Utilization', metadata }, notes: [] }
  }
  const isTotal = metric.kind === 'custom'
  const {
    series,
    matchers = [],
    note,
  } = isTotal ? selectTotal(metric.name) : selectAge(metric, workload)
  const metadata = {
    serverAddress: keda.prometheusUrl.replace(/\/+$/, ''),
    // Every pod reports the whole value.
    query: `max(${series}{${[`namespace="${keda.namespace}"`, ...matchers].join(',')}})`,
    threshold: String(isTotal ? metric.perCopy : metric.oldestMs / 1_000),
    // By default an absent metric counts as 0, and an outage of the engine would scale down.
    ignoreNullValues: 'false',
  }
  const spec = { type: 'prometheus', metricType: isTotal ? 'AverageValue' : 'Value', metadata }
  return { spec, notes: note === undefined ? [] : [note] }
}

interface Selection {
  readonly series: string
  readonly matchers?: readonly string[]
  /** Present if the user must report the series. */
  readonly note?: string
}

function selectTotal(load: string): Selection {
  const series = toSeriesName(load)
  return {
    series,
    note: `Report the total of the load ${quoteYaml(load)} to Prometheus as the gauge ${series}.`,
  }
}

function selectAge({ kind, name }: AgeMetric, workload: string): Selection {
  if (typeof name === 'string') {
    const { series, label } = ageSeries(kind)
    return { series, matchers: [`${label}=${promqlString(name)}`] }
  }
  const series = toSeriesName(`${workload.replaceAll('-', '_')}_oldest_seconds`)
  const note = `A source of queueLoad() has no name. Report the age of its oldest message to Prometheus as the gauge ${series}.`
  return { series, note }
}
