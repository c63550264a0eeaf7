/**
 * Abort signals that many calls share. Node warns of a leak at the eleventh listener, and the user cannot
 * reach our signals to raise that limit.
 */

interface NodeProcess {
  readonly versions?: { readonly node?: string }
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

const abortListeners = new WeakMap<AbortSignal, Set<() => void>>()

/**
 * Listens to a user's signal, which many calls may share, through a single event listener.
 * @returns a function that unsubscribes.
 */
export function onAbort(signal: AbortSignal, listener: () => void): () => void {
  const listeners = abortListeners.get(signal) ?? new Set()
  abortListeners.set(signal, listeners.add(listener))
  if (listeners.size === 1) signal.addEventListener('abort', notifyListeners)
  return () => {
    listeners.delete(listener)
    if (listeners.size === 0) signal.removeEventListener('abort', notifyListeners)
  }
}

function notifyListeners(this: AbortSignal): void {
  for (const listener of abortListeners.get(this) ?? []) listener()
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

type References = Set<WeakRef<object>> | undefined

/** Only Node has these properties, so elsewhere there is nothing to prune. */
function readInternal(signal: object, name: string): References {
  const key = Object.getOwnPropertySymbols(signal).find(({ description }) => description === name)
  return key && Reflect.get(signal, key)
}

const pruneAtSize = new WeakMap<object, number>()
const pruneAtSizeMin = 64

const sourcesKey = Symbol('sources')

/**
 * `AbortSignal.any` without two defects of Node. It refers to its sources only weakly, so an `AbortSignal.timeout()` among them can be
 * collected and never abort. The result therefore keeps them.
 *
 * Before 22.12, Node also keeps a reference to every combined signal in its sources after it was collected (nodejs/node#55351).
 * They are pruned whenever their number has doubled.
 */
export function anySignal(signals: readonly AbortSignal[]): AbortSignal {
  const sources = [...signals]
  const combined = Object.assign(AbortSignal.any(sources), { [sourcesKey]: sources })
  const { process } = globalThis as { readonly process?: NodeProcess }
  if (!/^(2[01]\.|22\.(\d|1[01])\.)/.test(process?.versions?.node ?? '')) return combined
  for (const reference of readInternal(combined, 'kSourceSignals') ?? []) {
    const source = reference.deref() ?? {}
    const dependents = readInternal(source, 'kDependantSignals')
    if (!dependents || dependents.size < (pruneAtSize.get(source) ?? pruneAtSizeMin)) continue
    for (const dependent of dependents) if (!dependent.deref()) dependents.delete(dependent)
    pruneAtSize.set(source, Math.max(pruneAtSizeMin, 2 * dependents.size))
  }
  return combined
}
