/**
 * An abort controller for a signal that many listen to. Node warns of a leak at the eleventh listener, and the user cannot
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
