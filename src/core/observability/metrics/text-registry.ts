/**
 * A registry that writes the Prometheus text format, for Holdfast's own processes, which have no Prometheus client.
 */
import type { PrometheusRegistry, Sample } from './registry.ts'

export interface TextRegistry extends PrometheusRegistry {
  /** All metrics that have samples. */
  metrics(): Promise<string>
}

export const textContentType: string = 'text/plain; version=0.0.4; charset=utf-8'

/** What `register` gives a registry. */
interface RegisteredMetric {
  readonly name: string
  readonly help: string
  readonly type: string
  get(): Promise<{ readonly values: readonly Sample[] }>
}

export function textRegistry(): TextRegistry {
  const all = new Map<string, RegisteredMetric>()
  return {
    registerMetric: (metric: RegisteredMetric) => void all.set(metric.name, metric),
    getSingleMetric: (name) => all.get(name),
    metrics: async () => (await Promise.all([...all.values()].map(formatMetric))).join(''),
  }
}

async function formatMetric({ name, help, type, get }: RegisteredMetric): Promise<string> {
  const { values } = await get()
  if (values.length === 0) return ''
  const lines = values.map(({ metricName = name, labels, value }) => {
    const pairs = Object.entries(labels).map(([label, text]) => `${label}="${escaped(text)}"`)
    return `${metricName}${pairs.length === 0 ? '' : `{${pairs.join(',')}}`} ${value}\n`
  })
  return `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n${lines.join('')}`
}

function escaped(text: string | number): string {
  return String(text).replace(/["\\]/g, '\\$&').replaceAll('\n', '\\n')
}
