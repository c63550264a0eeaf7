/**
 * A stand-in for prometheus-adapter, of which no package exists here. It evaluates `externalRules` as the adapter's
 * documentation describes, on a real Prometheus.
 */
import { once } from 'node:events'
import { createServer } from 'node:https'
import {
  certificateAuthority,
  type KubernetesServer,
  type PrometheusServer,
} from '../../../../../src/api/testing/engines.ts'
import type { AdapterRule } from './cluster.ts'

export async function externalMetric(
  prometheus: PrometheusServer,
  rules: readonly AdapterRule[],
  name: string,
  labels: Readonly<Record<string, string>>,
): Promise<number[]> {
  for (const rule of rules) {
    const discovered = (await prometheus.query(rule.seriesQuery)).map((one) => one.labels.__name__)
    const series = discovered.find((one) => (rule.name?.as ?? one) === name)
    if (series === undefined) continue
    const matchers = Object.entries(labels).map(([key, value]) => `${key}="${value}"`)
    const query = rule.metricsQuery.replace(/<<(.*?)>>/g, (_, field) => {
      if (field === '.Series') return series
      if (field === '.LabelMatchers') return matchers.join()
      throw new Error(`the template has the unknown action ${field}`)
    })
    return (await prometheus.query(query)).map(({ value }) => value)
  }
  return []
}

const [group, version] = ['external.metrics.k8s.io', 'v1beta1']

/** Registers the external metrics API with the API server. @returns a function that stops serving it. */
export async function serveExternalMetrics(
  kubernetes: KubernetesServer,
  prometheus: PrometheusServer,
  rules: readonly AdapterRule[],
): Promise<() => void> {
  const apiVersion = `${group}/${version}`
  async function respond({ pathname, searchParams }: URL): Promise<object | undefined> {
    if (pathname === `/apis/${apiVersion}`) {
      return { kind: 'APIResourceList', apiVersion: 'v1', groupVersion: apiVersion, resources: [] }
    }
    const [, namespace, metricName] = /\/namespaces\/(.+)\/(.+)/.exec(pathname) ?? []
    if (metricName === undefined) return undefined
    const selected = searchParams.get('labelSelector')?.split(',') ?? []
    const labels = { ...Object.fromEntries(selected.map((one) => one.split('='))), namespace }
    const values = await externalMetric(prometheus, rules, metricName, labels)
    const timestamp = new Date().toISOString()
    const items = values.map((value) => ({ metricName, timestamp, value: String(value) }))
    return { kind: 'ExternalMetricValueList', apiVersion, items }
  }
  const { cert, key } = certificateAuthority().issue(['127.0.0.1'])
  const server = createServer({ cert, key }, async (request, response) => {
    const body = await respond(new URL(request.url ?? '', 'https://127.0.0.1'))
    response.writeHead(body ? 200 : 404, { 'content-type': 'application/json' })
    response.end(JSON.stringify(body))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  await kubernetes.request('POST', '/api/v1/namespaces/default/services', {
    metadata: { name: 'adapter' },
    spec: { type: 'ExternalName', externalName: '127.0.0.1' },
  })
  const service = { namespace: 'default', name: 'adapter', port: server.address().port }
  const priorities = { groupPriorityMinimum: 100, versionPriority: 100 }
  await kubernetes.request('POST', '/apis/apiregistration.k8s.io/v1/apiservices', {
    metadata: { name: `${version}.${group}` },
    spec: { group, version, service, insecureSkipTLSVerify: true, ...priorities },
  })
  return () => server.close().closeAllConnections()
}
