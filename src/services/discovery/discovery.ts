/**
 * Service discovery: where a service can be reached right now. The list outlives the registry: while that is away,
 * it stays as it was last known.
 */

import { InvalidArgumentError } from '../../errors.ts'
import { requireNode, requireOptions, requireText, shownValue } from '../../ports/arguments.ts'
import type { HoldfastNode, Observed, Part } from '../../ports/node.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import { type Followed, observedPart } from '../../primitives/registration/observed-part.ts'
import type { Endpoint, EndpointSource } from '../endpoint.ts'
import type { FollowedEndpoints } from './followed-endpoints.ts'
import { requireSegment } from './service-entry.ts'
import { serviceView } from './service-view.ts'

const names = optionNames<DiscoveryOptions>({ from: true, file: true })

/** An empty list means that nobody is there. A list is news, and news is old: who is on it may be dead. */
export type Endpoints = Observed<readonly Endpoint[]>

/** Where a list comes from, if not from the registry: `dns('stock.internal')`. */
export interface EndpointsFrom {
  /** For people. */
  readonly from: string
  /** Begins to follow it. */
  follow(node: HoldfastNode, name: string): FollowedEndpoints
}

export interface DiscoveryOptions {
  /** Default: the registry. */
  readonly from?: EndpointsFrom
  /** Keeps the last known list of the registry in this file too, for a start while the registry is away. */
  readonly file?: string
}

/**
 * Follows a service.
 *
 * @param name that of the `service` or `registration`; of a service in version 2 or later `inventory@2`.
 */
export function discovery(
  node: HoldfastNode,
  name: string,
  options: DiscoveryOptions = {},
): Endpoints {
  requireNode(node)
  requireSegment('name of the service', name)
  requireOptions(`options of the discovery of "${name}"`, options)
  const { from, file } = options
  if (file !== undefined) requireText(`file of the discovery of "${name}"`, file, 4_096)
  if (from !== undefined && typeof from?.follow !== 'function') {
    const shown = shownValue(from)
    throw new InvalidArgumentError(
      `from of the discovery of "${name}" is ${shown}; expected dns(…)`,
    )
  }
  checkOptionNames(node, `the discovery of "${name}"`, options, names)
  return node.part('discovery', name, options, () => discoveryPart(node, name, options))
}

function discoveryPart(
  node: HoldfastNode,
  name: string,
  { from, file }: DiscoveryOptions,
): Endpoints & Part & Pick<FollowedEndpoints, 'recheck'> {
  const part = observedPart<readonly Endpoint[], Followed<readonly Endpoint[]> & EndpointSource>(
    node,
    {
      subject: `discovery of "${name}"`,
      unknown: [],
      async open() {
        const { runtime, observer } = node
        const view =
          from?.follow(node, name) ??
          serviceView(runtime, await node.port('registry'), { service: name, file, observer })
        return { ...view, state: view.endpoints }
      },
    },
  )
  return Object.assign(part, { recheck: () => part.source?.recheck?.() })
}
