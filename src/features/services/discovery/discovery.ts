/**
 * Service discovery. While the registry is unavailable, the last known list of endpoints stays in use.
 */

import { CapabilityMissingError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireNode,
  requireOptions,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Observed, Part } from '../../../core/ports/node.ts'
import type { Registry } from '../../../core/ports/registry.ts'
import {
  observedPart,
  type StateSource,
} from '../../../core/primitives/registration/observed-part.ts'
import { untilAborted } from '../../../core/runtime/lifecycle/until-aborted.ts'
import type { Endpoint, EndpointSource } from '../endpoint.ts'
import type { FollowedEndpoints } from './followed-endpoints.ts'
import { followList, type ListEndpoints } from './listed-endpoints.ts'
import { requireSegment } from './service-entry.ts'
import { serviceView } from './service-view.ts'

const names = optionNames<DiscoveryOptions>({ from: true, file: true, namespace: true })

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
   * Takes the endpoints from `dns(name)`, or from a function that lists them.
   * @defaultValue the registry
   */
  readonly from?: EndpointsFrom | ListEndpoints
  /**
   * A file that caches the registry's list, so that the process can start while the registry is unavailable.
   * @defaultValue no file
   */
  readonly file?: string
  /**
   * The namespace in which the service has registered, in the node's registry. 1 to 100 characters.
   * @defaultValue the node's namespace
   */
  readonly namespace?: string
}

export type Discovery = Endpoints &
  Part &
  Pick<EndpointSource, 'recheck' | 'origin' | 'foreignNamespace'> & { readonly service: string }

/** For each node and service, the names of the parts that follow it in other namespaces. */
const foreignParts = new WeakMap<HoldfastNode, Map<string, Set<string>>>()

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
  const { from, file, namespace = node.namespace } = options
  if (file !== undefined) requireText(`file of the discovery of "${name}"`, file, 4_096)
  requireFrom(`of the discovery of "${name}"`, from)
  requireText(`namespace of the discovery of "${name}"`, namespace, 100)
  checkOptionNames(node, `the discovery of "${name}"`, options, names)
  if (namespace === node.namespace)
    return node.part('discovery', name, { from, file }, () => discoveryPart(node, name, options))
  if (from !== undefined) {
    throw new InvalidArgumentError(
      `the discovery of "${name}" has from and namespace; expected one, because only the registry has namespaces`,
    )
  }
  const partName = `${namespace}/${name}`
  const byService = foreignParts.get(node) ?? new Map<string, Set<string>>()
  foreignParts.set(node, byService.set(name, new Set(byService.get(name)).add(partName)))
  return node.part('discovery', partName, options, () => discoveryPart(node, name, options))
}

/** @throws {InvalidArgumentError} */
export function requireFrom(subject: string, from: DiscoveryOptions['from']): void {
  if (from === undefined || typeof from === 'function') return
  if (typeof from?.follow === 'function') return
  throw new InvalidArgumentError(
    `from ${subject} is ${shownValue(from)}; expected dns(…), or a function that lists endpoints`,
  )
}

function sourceOf(from: DiscoveryOptions['from']): EndpointsFrom | undefined {
  if (typeof from !== 'function') return from
  return { from: 'the list of its function', follow: (node, name) => followList(node, name, from) }
}

/**
 * The program's own discovery of a name, which may have a file, ask DNS or follow another namespace.
 * @throws {InvalidArgumentError} the name is followed in several other namespaces, and not in the node's.
 */
export function findDiscovery(node: HoldfastNode, name: string): Discovery | undefined {
  const own = node.findPart('discovery', name)
  if (own !== undefined) return own as Discovery
  const [first, second] = [...(foreignParts.get(node)?.get(name) ?? [])].filter((partName) =>
    node.findPart('discovery', partName),
  )
  if (second === undefined)
    return node.findPart('discovery', first ?? name) as Discovery | undefined
  throw new InvalidArgumentError(
    `"${name}" may mean the discovery of ${first} or of ${second}; pass one of them as endpoints`,
  )
}

async function openRegistry(node: HoldfastNode, namespace: string): Promise<Registry> {
  if (namespace === node.namespace) return node.port('registry')
  if (node.registryOf !== undefined) return node.registryOf(namespace)
  throw new CapabilityMissingError('this node cannot read the registry of another namespace')
}

/** A registry that cannot be opened fails the watch, which reports that and tries again. */
function lazyRegistry(node: HoldfastNode, namespace: string): Pick<Registry, 'watch'> {
  return {
    async *watch(prefix, signal) {
      const registry = await untilAborted(openRegistry(node, namespace), signal)
      yield* registry.watch(prefix, signal)
    },
  }
}

function discoveryPart(node: HoldfastNode, name: string, options: DiscoveryOptions): Discovery {
  const { file, namespace = node.namespace } = options
  const from = sourceOf(options.from)
  const foreignNamespace = namespace === node.namespace ? undefined : namespace
  const engine = node.engineOf?.('registry') ?? 'the default SQLite file'
  const part = observedPart<readonly Endpoint[], StateSource<readonly Endpoint[]> & EndpointSource>(
    node,
    {
      subject: `discovery of "${name}"`,
      unknown: [],
      async open() {
        const { runtime, observer } = node
        const view =
          from?.follow(node, name) ??
          serviceView(
            runtime,
            file ? lazyRegistry(node, namespace) : await openRegistry(node, namespace),
            {
              service: name,
              namespace,
              shownAs: foreignNamespace && `${namespace}/${name}`,
              file,
              observer,
            },
          )
        return { ...view, state: view.endpoints }
      },
    },
  )
  return Object.assign(part, {
    service: name,
    foreignNamespace,
    origin: from?.from ?? `the namespace "${namespace}" of the registry (${engine})`,
    recheck: () => part.source?.recheck?.(),
  })
}
