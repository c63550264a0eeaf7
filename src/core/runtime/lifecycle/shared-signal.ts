/**
 * Abort signals that many calls share. Node warns of a leak at the eleventh listener, and the user cannot
 * reach our signals to raise that limit.
 */

interface NodeProcess {
  getBuiltinModule?(name: 'node:events'): { setMaxListeners(max: number, target: object): void }
}

export function sharedAbortController(): AbortController {
  const controller = new AbortController()
  // Not an import: this file also runs in browsers.
  const { process } = globalThis as { readonly process?: NodeProcess }
  try {
    process?.getBuiltinModule?.('node:events').setMaxListeners(0, controller.signal)
  } catch {
    // The signal is not Node's, as under jsdom, and so has no limit.
  }
  return controller
}

/**
 * In V8, an entry that has left a busy Set stays reachable until the next full collection. So an entry lets go of its listener,
 * which would otherwise keep a whole finished call alive.
 */
interface Subscription {
  listener: (() => void) | undefined
}

const subscriptionsBySignal = new WeakMap<AbortSignal, Set<Subscription>>()

/**
 * Listens to a user's signal, which many calls may share, through a single event listener.
 * @returns a function that unsubscribes.
 */
export function onAbort(signal: AbortSignal, listener: () => void): () => void {
  const subscription: Subscription = { listener }
  const subscriptions = subscriptionsBySignal.get(signal) ?? new Set()
  subscriptionsBySignal.set(signal, subscriptions.add(subscription))
  if (subscriptions.size === 1) signal.addEventListener('abort', notifyListeners)
  return () => {
    subscription.listener = undefined
    subscriptions.delete(subscription)
    if (subscriptions.size === 0) signal.removeEventListener('abort', notifyListeners)
  }
}

function notifyListeners(this: AbortSignal): void {
  for (const { listener } of subscriptionsBySignal.get(this) ?? []) listener?.()
}

/** Of Holdfast, axios and Connect. */
const timeoutCodes: readonly unknown[] = ['deadline-exceeded', 'ETIMEDOUT', 4]

/** Tells a caller that ran out of time, as with `AbortSignal.timeout`, from one that has cancelled. */
export function isTimeout({ reason }: AbortSignal): boolean {
  try {
    return reason?.name === 'TimeoutError' || timeoutCodes.includes(reason?.code)
  } catch {
    return false
  }
}

const sourcesKey = Symbol('sources')

/**
 * `AbortSignal.any`, but the result keeps its sources. Node refers to them only weakly, so an `AbortSignal.timeout()` whose own last
 * listener has been removed could be collected, and would never abort.
 */
export function anySignal(signals: readonly AbortSignal[]): AbortSignal {
  const sources = [...signals]
  return Object.assign(AbortSignal.any(sources), { [sourcesKey]: sources })
}
