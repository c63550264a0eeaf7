/**
 * Routes `node:fs` calls of patched programs. Promise and callback functions use the simulated disk, synchronous reads use the
 * program's real files, and all other functions throw.
 */
import fs from 'node:fs'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { RuntimeBypassedError } from '../runtime-bypassed-error.ts'
import { createSimulatedFs, isProgramFile } from './simulated-fs.ts'
import type { Callable } from './simulated-globals.ts'

const syncReads: ReadonlySet<string> = new Set([
  'accessSync',
  'existsSync',
  'lstatSync',
  'openSync',
  'readFileSync',
  'readSync',
  'readdirSync',
  'readlinkSync',
  'realpathSync',
  'statSync',
])
/** These touch no file, or only descriptors that are already open, such as standard output. */
const unpatched: ReadonlySet<string> = new Set(['_toUnixTimestamp', 'closeSync', 'fstatSync'])

const files = new WeakMap<Runtime, Readonly<Record<string, unknown>>>()
function getSimulatedFs(runtime: Runtime): Readonly<Record<string, unknown>> {
  let simulated = files.get(runtime)
  if (simulated === undefined) {
    simulated = createSimulatedFs(runtime)
    files.set(runtime, simulated)
  }
  return simulated
}

export function patchFiles(current: () => Runtime | undefined): void {
  const { promises } = fs
  for (const [owner, callbacks] of [
    [promises, false],
    [fs, true],
  ] as const) {
    for (const name of Object.keys(owner)) {
      const real: unknown = Reflect.get(owner, name)
      if (typeof real !== 'function' || !/^[a-z]/.test(name) || unpatched.has(name)) continue
      const routed = function (this: unknown, ...parameters: unknown[]): unknown {
        const runtime = current()
        if (runtime === undefined || usesRealFs(name, parameters)) {
          return Reflect.apply(real, this, parameters)
        }
        const simulated = getSimulatedFs(runtime)[name] as Callable | undefined
        if (simulated === undefined || name.endsWith('Sync')) return throwBypassed(name)
        if (!callbacks) return simulated(...parameters)
        return withCallback(simulated, parameters, name)
      }
      Object.defineProperties(routed, Object.getOwnPropertyDescriptors(real))
      Reflect.set(owner, name, routed)
    }
  }
}

function usesRealFs(name: string, [first]: readonly unknown[]): boolean {
  if (first === 1 || first === 2) return true // stdout and stderr
  return (
    syncReads.has(name) && ((typeof first !== 'number' && isProgramFile(first)) || isCalledByNode())
  )
}

/** Node's module loader may read from any path. */
function isCalledByNode(): boolean {
  // Skips the message and the frames of this function, `usesRealFs` and `routed`.
  const caller = (new Error('who asks?').stack ?? '').split('\n')[4] ?? ''
  return /[\s(]node:/.test(caller)
}

function withCallback(simulated: Callable, parameters: readonly unknown[], name: string): void {
  const callback = parameters.at(-1)
  if (typeof callback !== 'function' || name === 'open') throwBypassed(name)
  const result = simulated(...parameters.slice(0, -1)) as Promise<unknown>
  result.then(
    (value) => process.nextTick(callback as Callable, null, value),
    (error: unknown) => process.nextTick(callback as Callable, error),
  )
}

function throwBypassed(name: string): never {
  throw new RuntimeBypassedError(
    `fs.${name}() was called in a simulated world: use node:fs/promises, or runtime.disk`,
  )
}
