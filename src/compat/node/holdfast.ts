/**
 * `holdfast()` of the root entry point. `await holdfast({ namespace })` is valid in 0.1 and today, so every node has
 * the methods of 0.1, as stubs that load their code on first use. An option that only 0.1 had makes the call return a
 * promise of a node whose stores are open.
 */
import { holdfast as currentHoldfast } from '../../node/holdfast.ts'
import type { HoldfastOptions as CurrentOptions } from '../../node/options.ts'
import type { HoldfastNode as CurrentNode } from '../../ports/node.ts'
import { lazyModule } from '../../runtime/lazy-module.ts'
import { withStubs } from './stubs.ts'
import type { HoldfastNode, OptionsOf01 } from './types.ts'

const code = lazyModule(() => import('./methods.ts'))

const formerOptions = ['path', 'observer', 'work', 'registrationTtlMs', 'sagas'] as const
const formerPorts = ['leases', 'registry', 'records'] as const

function isOf01(options: OptionsOf01): boolean {
  if (typeof options !== 'object' || options === null) return false
  const isFormerDriver = (driver?: object): boolean =>
    typeof Object(driver).open === 'function' && !('offers' in Object(driver))
  return (
    formerOptions.some((name) => name in options) ||
    formerPorts.some((port) => isFormerDriver(options[port]))
  )
}

/**
 * Creates a node, which every feature takes as its first argument. It opens nothing: a port opens when a feature first
 * needs it, or at `start()`.
 *
 * @example
 * const node = holdfast({ namespace: 'shop', otherwise: sqlite('shop.db') })
 * queue<Order>(node, 'orders').consume(ship, { concurrency: 16 })
 * await node.start()
 */
export function holdfast(options: CurrentOptions): HoldfastNode
/** @deprecated Use `holdfast({ otherwise: sqlite(path), observe: [observer] })`, without `await`. */
export function holdfast(options: OptionsOf01): Promise<HoldfastNode>
/** Creates a node. This signature is repeated because `ReturnType` and `Parameters` read the last one. */
export function holdfast(options: CurrentOptions): HoldfastNode
export function holdfast(options: OptionsOf01): HoldfastNode | Promise<HoldfastNode> {
  if (isOf01(options)) return code().then(({ openNode }) => openNode(options))
  return withFormerMethods(currentHoldfast(options as CurrentOptions))
}

function withFormerMethods(current: CurrentNode): HoldfastNode {
  // A singleton has them from its first call.
  if ('close' in current) return current as HoldfastNode
  const node = withStubs(current, async () => (await code()).nodeMethods(current, {}))
  // For `holdfast({ namespace }).then(…)`. Its first use removes it, so the node is not a thenable afterwards.
  return Object.defineProperty(node, 'then', {
    configurable: true,
    value(...callbacks: Parameters<Promise<HoldfastNode>['then']>) {
      Reflect.deleteProperty(node, 'then')
      return Promise.resolve(node).then(...callbacks)
    },
  })
}
