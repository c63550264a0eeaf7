/**
 * Service discovery. While the registry is unavailable, the last known list of endpoints stays in use.
 */

import { InvalidArgumentError } from '../../errors.ts'
import { requireNode, requireOptions, requireText, shownValue } from '../../ports/arguments.ts'
import type { HoldfastNode, Observed, Part } from '../../ports/node.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import type { Registry } from '../../ports/registry.ts'
import { observedPart, type StateSource } from '../../primitives/registration/observed-part.ts'
import { untilAborted } from '../../runtime/lifecycle/until-aborted.ts'
import type { Endpoint, EndpointSource } from '../endpoint.ts'
import type { FollowedEndpoints } from './followed-endpoints.ts'
import { requireSegment } from './service-entry.ts'
import { serviceView } from './service-view.ts'

const names = optionNames<DiscoveryOptions>({ from: true, file: true })

/** The last known endpoints of a service. The list can be stale, so a listed endpoint may have crashed. */
export type Endpoints = Observed<readonly Endpoint[]>

/** Where a list comes from, if not from the registry: `dns('stock.internal')`. */
export interface EndpointsFrom {
  /** A description of the source, for diagnostics. */
  readonly from: string
  /** Starts following the source. */
  follow(node: HoldfastNode, name: string): FollowedEndpoints
}

export interface DiscoveryOptions {
  /**
   * Takes the endpoints from `dns(name)`.
   * @defaultValue the registry
   */
  readonly from?: EndpointsFrom
  /**
   * A file that caches the registry's list, so that the process can start while the registry is unavailable.
   * @defaultValue no file
   */
  readonly file?: string
}

/**
 * Service discovery: follows the endpoints of a service. While the registry is unavailable, the last known list stays in
 * use.
 *
 * @param name The name of a `service` or `registration`. A service of version 2 or later is named like `inventory@2`.
 * @example
 * const resizers = discovery(node, 'resizer')
 * await node.start()
 * console.log(resizers.current().map(({ address }) => address))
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

/** A registry that cannot be opened fails the watch, which reports that and tries again. */
function lazyRegistry(node: HoldfastNode): Pick<Registry, 'watch'> {
  return {
    async *watch(prefix, signal) {
      const registry = await untilAborted(node.port('registry'), signal)
      yield* registry.watch(prefix, signal)
    },
  }
}

function discoveryPart(
  node: HoldfastNode,
  name: string,
  { from, file }: DiscoveryOptions,
): Endpoints & Part & Pick<FollowedEndpoints, 'recheck'> & { readonly service: string } {
  const part = observedPart<readonly Endpoint[], StateSource<readonly Endpoint[]> & EndpointSource>(
    node,
    {
      subject: `discovery of "${name}"`,
      unknown: [],
      async open() {
        const { runtime, observer } = node
        const view =
          from?.follow(node, name) ??
          serviceView(runtime, file ? lazyRegistry(node) : await node.port('registry'), {
            service: name,
            namespace: node.namespace,
            file,
            observer,
          })
        return { ...view, state: view.endpoints }
      },
    },
  )
  return Object.assign(part, { service: name, recheck: () => part.source?.recheck?.() })
}
