/**
 * Generates Kubernetes NetworkPolicies from `allow`, so that a service's pods accept connections only from its callers. A
 * network policy cannot distinguish procedures, so `allow` still authorizes each call.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireObject,
  requireOptions,
  shownValue,
} from '../../../core/options/arguments.ts'
import {
  type Allow,
  isTokenEntry,
  parseAllowList,
} from '../../../features/services/access/allow-list.ts'
import type { Procedures } from '../../../features/services/rpc/service.ts'
import {
  isLabelKey,
  isLabelValue,
  toObjectName,
} from '../../../features/workloads/workload/kubernetes/names.ts'

/** What the user's module exports. */
export interface AccessModule {
  /** For each service, what `serve` gets as `allow`. */
  readonly allow: Readonly<Record<string, Allow<Procedures>>>
  /** The label of the pods of a service or caller, where that is not its name. */
  readonly pods?: Readonly<Record<string, string>>
}

export interface PolicyOptions {
  readonly port: number
  readonly label: string
  /** The pods whose calls carry tokens. */
  readonly tokensFrom?: readonly string[] | undefined
}

/** @returns YAML. @throws {InvalidArgumentError} */
export function renderNetworkPolicies(
  { allow, pods = {} }: AccessModule,
  options: PolicyOptions,
): string {
  requireObject('the export "allow"', allow)
  requireInteger('number of services in "allow"', Object.keys(allow).length, 1, 10_000)
  requireOptions('the export "pods"', pods)
  requireInteger('--port', options.port, 1, 65_535)
  if (!isLabelKey(options.label)) {
    throw new InvalidArgumentError(`--label is ${shownValue(options.label)}; expected a label key`)
  }
  function podOf(name: string): string {
    const pod = Object.hasOwn(pods, name) ? pods[name] : name
    if (typeof pod === 'string' && isLabelValue(pod)) return pod
    throw new InvalidArgumentError(
      `${shownValue(pod)} cannot label a pod; expected the label value of its pods in the export "pods"`,
    )
  }
  function sourcesOf(entry: string): readonly string[] {
    if (!isTokenEntry(entry)) return [entry]
    if (options.tokensFrom !== undefined) return options.tokensFrom
    throw new InvalidArgumentError(`${shownValue(entry)} names no pod; expected --tokens-from`)
  }
  const sources = new Map<string, readonly string[]>()
  for (const [service, allowList] of Object.entries(allow)) {
    const lists = parseAllowList(`allow of "${service}"`, allowList, Object.keys(allowList ?? {}))
    const callers = [...lists.values()].flatMap((entries) => [...entries]).flatMap(sourcesOf)
    const pod = podOf(service)
    sources.set(pod, [...(sources.get(pod) ?? []), ...callers.map(podOf)])
  }
  return [...sources]
    .map(([pod, from]) => renderPolicy(pod, [...new Set(from)].sort(), options))
    .join('---\n')
}

function renderPolicy(
  pod: string,
  from: readonly string[],
  { label, port }: PolicyOptions,
): string {
  const selector = (name: string) => `podSelector: { matchLabels: { "${label}": "${name}" } }`
  const rule = `
    - ports: [{ protocol: TCP, port: ${port} }]
      from:${from.map((name) => `\n        - ${selector(name)}`).join('')}`
  // A rule with an empty `from` would admit every pod.
  return `apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: ${toObjectName(`holdfast-${pod}`)}
spec:
  ${selector(pod)}
  policyTypes: [Ingress]
  ingress:${from.length === 0 ? ' []' : rule}
`
}
