/**
 * The nodes of this process, which all copies of the package share: the singleton of each namespace, and the nodes that run
 * workers.
 */

import { ConfigurationError } from '../../core/errors/errors.ts'
import type { Driver } from '../../core/ports/driver.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import { processWide } from '../../core/runtime/modules/process-wide.ts'
import { onWatcherRestart } from '../../core/runtime/nodejs/environment.ts'
import { type HoldfastOptions, ports } from '../options.ts'
import { firstDifference } from '../same-options.ts'

export interface ProcessNode {
  readonly node: HoldfastNode
  readonly options: HoldfastOptions
  /** Its `start()` has failed, and never succeeded. */
  hasFailed(): boolean
  /** `holdfast()` has returned it again. */
  onReused(): void
}

const state = processWide('node.process-nodes', () => ({
  /** By the option `runtime`, which stands for another process. */
  singletons: new WeakMap<object, Map<string, ProcessNode>>(),
  /** The keys of each node's sources and workers. */
  working: new Map<ProcessNode, () => readonly string[]>(),
  warned: new WeakSet<ProcessNode>(),
  unwatch: undefined as (() => void) | undefined,
}))

function singletonsOf({ runtime }: HoldfastOptions): Map<string, ProcessNode> {
  const byNamespace = state.singletons.get(runtime ?? state) ?? new Map()
  state.singletons.set(runtime ?? state, byNamespace)
  return byNamespace
}

/** What two evaluations of one module agree on. Observers, clients and functions are new objects each time. */
function comparable(options: HoldfastOptions): object {
  const { namespace, process, release, listen, advertise, secrets, strict = true } = options
  const drivers = [...ports, 'otherwise' as const].map((port) => {
    const driver: Driver<never> | undefined = options[port]
    return [port, driver && JSON.stringify([driver.name, driver.schema, driver.location?.()])]
  })
  const tls = JSON.stringify(options.tls) ?? typeof options.tls
  const plain = { namespace, process, release, listen, advertise, strict, tls }
  return { ...plain, secrets: JSON.stringify(secrets), ...Object.fromEntries(drivers) }
}

const differenceOf = (a: HoldfastOptions, b: HoldfastOptions): string | undefined =>
  firstDifference(comparable(a), comparable(b))

/** @throws {ConfigurationError} the singleton has other options. */
export function getSingleton(options: HoldfastOptions, create: () => ProcessNode): HoldfastNode {
  const { namespace } = options
  const existing = singletonsOf(options).get(namespace)
  if (existing !== undefined) {
    const difference = differenceOf(existing.options, options)
    if (difference === undefined) {
      existing.onReused()
      return existing.node
    }
    if (!existing.hasFailed()) {
      throw new ConfigurationError(
        `the singleton node of "${namespace}" was created with another value of the option ${difference}; restart the process or stop that node to change it`,
        { details: { namespace, difference } },
      )
    }
    void existing.node.stop()
  }
  const created = create()
  singletonsOf(options).set(namespace, created)
  return created.node
}

/** Records that a started node runs sources or workers, and warns if it looks like a second copy of another node. */
export function markWorking(own: ProcessNode, running: () => readonly string[]): void {
  const { runtime, singleton, namespace } = own.options
  if (runtime !== undefined) return
  state.working.set(own, running)
  state.unwatch ??= onWatcherRestart(() =>
    Promise.allSettled([...state.working.keys()].map(({ node }) => node.stop({ drainMs: 0 }))),
  )
  if (singleton === false || state.warned.has(own)) return
  for (const [other, otherRunning] of state.working) {
    if (other === own || other.options.singleton === false) continue
    if (differenceOf(own.options, other.options) !== undefined) continue
    const keys = new Set(otherRunning())
    const part = running().find((key) => keys.has(key))
    if (part === undefined) continue
    state.warned.add(own).add(other)
    own.node.observer.event('nodeDuplicated', { namespace, part })
    return
  }
}

export function forgetNode(own: ProcessNode): void {
  const singletons = singletonsOf(own.options)
  if (singletons.get(own.options.namespace) === own) singletons.delete(own.options.namespace)
  state.working.delete(own)
  if (state.working.size > 0) return
  state.unwatch?.()
  state.unwatch = undefined
}
