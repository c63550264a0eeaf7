/**
 * The loads of an autoscaler as metrics of a HorizontalPodAutoscaler.
 */
import { hashSuffix, isLabelValue, toMetricName } from './names.ts'
import { quoteYaml, yamlLines } from './yaml.ts'

export interface AgeMetric {
  readonly kind: 'queue' | 'job'
  /** Absent for a source of the user's own. */
  readonly name: string | undefined
  readonly oldestMs: number
}

export type ScalingMetric =
  | AgeMetric
  | { readonly kind: 'cpu'; readonly share: number }
  | { readonly kind: 'custom'; readonly name: string; readonly perCopy: number }

export interface Scaling {
  readonly copiesMin: number
  readonly copiesMax: number
  readonly stabilizationMs: number
  readonly metrics: readonly ScalingMetric[]
}

export interface ExportedMetric {
  /** A `MetricSpec` of `autoscaling/v2`, or a trigger of KEDA. */
  readonly spec: object
  /** Comment lines, for what the user must set up beside the usual adapter rules. */
  readonly notes: readonly string[]
}

export const quantity = (value: number): string => `${Math.max(1, Math.round(value * 1_000))}m`

const external = (metric: object, target: object): object => ({
  type: 'External',
  external: { metric, target },
})

export function exportMetric(metric: ScalingMetric, workload: string): ExportedMetric {
  if (metric.kind === 'cpu') {
    const target = { type: 'Utilization', averageUtilization: Math.round(metric.share * 100) }
    return { spec: { type: 'Resource', resource: { name: 'cpu', target } }, notes: [] }
  }
  if (metric.kind !== 'custom') return ageMetric(metric, workload)
  const name = toMetricName(metric.name)
  const note = `Serve the load ${quoteYaml(metric.name)} as the external metric ${name}.`
  return {
    spec: external({ name }, { type: 'AverageValue', averageValue: quantity(metric.perCopy) }),
    notes: name === metric.name ? [] : [note],
  }
}

/** The gauge with the age of the oldest message, and its label for the name. */
export const ageSeries = (kind: AgeMetric['kind']): { series: string; label: string } => ({
  series: `holdfast_${kind}_oldest_seconds`,
  label: kind === 'job' ? 'name' : 'queue',
})

function ageMetric({ kind, name, oldestMs }: AgeMetric, workload: string): ExportedMetric {
  const target = { type: 'Value', value: quantity(oldestMs / 1_000) }
  const { series, label } = ageSeries(kind)
  if (typeof name !== 'string') {
    // Without a selector, the series would stand for all queues of the namespace.
    const metricName = `${workload.replaceAll('-', '_')}_oldest_seconds`
    const note = `A source of queueLoad() has no name. Serve the age of its oldest message as the external metric ${metricName}.`
    return { spec: external({ name: metricName }, target), notes: [note] }
  }
  if (isLabelValue(name)) {
    const selector = { matchLabels: { [label]: name } }
    return { spec: external({ name: series, selector }, target), notes: [] }
  }
  // No selector can match this name, so the adapter must select it.
  const metricName = `${series}_${hashSuffix(name)}`
  const matcher = `${label}=${promqlString(name)}`
  const rule = {
    seriesQuery: `${series}{${matcher}}`,
    resources: { overrides: { namespace: { resource: 'namespace' } } },
    name: { as: metricName },
    metricsQuery: `max(<<.Series>>{${matcher},<<.LabelMatchers>>})`,
  }
  const note = `The ${kind} ${quoteYaml(name)} is not a valid label value. Add this to the externalRules of prometheus-adapter:`
  return {
    spec: external({ name: metricName }, target),
    notes: [note, ...yamlLines([rule]).map((line) => `  ${line}`)],
  }
}

/** `<` is escaped too, because `<<` opens an action in the adapter's template. */
export function promqlString(text: string): string {
  const escaped = text.replace(/[^ -~]|["\\<]/gu, (character) => {
    const digits = (character.codePointAt(0) ?? 0).toString(16)
    return digits.length > 4 ? `\\U${digits.padStart(8, '0')}` : `\\u${digits.padStart(4, '0')}`
  })
  return `"${escaped}"`
}
