/** What the tests of Kubernetes share. */
import { vi } from 'vitest'
import { parse } from 'yaml'
import type { KubernetesServer } from '../../../../../src/api/testing/engines.ts'
import { samples } from '../../../../docs/samples.ts'

export const until = <T>(check: () => T | Promise<T>): Promise<T> =>
  vi.waitFor(check, { timeout: 90_000, interval: 200 })

/** The API server also warns of a template whose pods it would refuse, and `apply` throws on a warning. */
export async function createNamespace(server: KubernetesServer, name: string, level: string) {
  const labels = {
    'pod-security.kubernetes.io/enforce': level,
    'pod-security.kubernetes.io/warn': level,
  }
  await server.request('POST', '/api/v1/namespaces', { metadata: { name, labels } })
}

/** The block of the recipe that has this text. */
export function blockOfPage(text: string): string {
  const found = samples().filter(
    ({ place, code }) => place.startsWith('docs/operations/kubernetes.md:') && code.includes(text),
  )
  if (found.length !== 1) throw new Error(`${found.length} blocks have ${JSON.stringify(text)}`)
  return found[0].code
}

export interface AdapterRule {
  readonly seriesQuery: string
  readonly metricsQuery: string
  readonly name?: { readonly as: string }
}

export const rulesOfPage = (): AdapterRule[] => parse(blockOfPage('externalRules:')).externalRules

/** The rules in the comments of exported manifests. */
export const rulesInComments = (yaml: string): AdapterRule[] =>
  parse([...yaml.matchAll(/^# {3}(.*)$/gm)].map(([, line]) => line).join('\n')) ?? []
