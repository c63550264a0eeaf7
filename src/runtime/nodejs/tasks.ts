/**
 * Work that no caller awaits, and where its failures go: background tasks, and the turns of workflow functions.
 */
import process from 'node:process'
import type { TurnListener } from '../runtime.ts'
import type { Tasks } from '../tasks.ts'

export type TaskFailed = (name: string, error: unknown) => void

export function nodeTasks(onTaskFailed: TaskFailed): Tasks {
  return {
    spawn(name, work) {
      // `then` rather than a direct call: work that throws at once is a rejection like any other.
      void Promise.resolve()
        .then(work)
        .catch((error: unknown) => onTaskFailed(name, error))
    },
  }
}

type Emit = (this: unknown, event: string | symbol, ...args: unknown[]) => boolean

const emitter = process as unknown as { emit: Emit }
const needsListener = 'Bun' in globalThis || 'Deno' in globalThis
/** Shared turns can overlap. The last is the one that runs. */
const turns: { readonly listener: TurnListener }[] = []
let restore = (): void => {}

/**
 * Keeps what a workflow function leaves unhandled from ending the process. Node reports unhandled rejections when the microtasks
 * of a callback have run, and before the next callback, so those that it reports during a turn belong to that turn.
 *
 * A listener on `process` would not do: the application's own listeners would be called too, and they usually exit. So `emit` is
 * wrapped for the length of the turn. Bun and Deno do not report through `emit`, and get a listener.
 */
export function guardTurn(listener: TurnListener): () => void {
  const turn = { listener }
  if (turns.push(turn) === 1) restore = intercept()
  return () => {
    if (!turns.includes(turn)) return
    turns.splice(turns.indexOf(turn), 1)
    if (turns.length === 0) restore()
  }
}

function intercept(): () => void {
  const { emit } = emitter
  const onRejection = (reason: unknown, promise: unknown): void =>
    turns.at(-1)?.listener.onUnhandledRejection(promise, reason)

  function guarded(this: unknown, event: string | symbol, ...args: unknown[]): boolean {
    const listener = turns.at(-1)?.listener
    if (listener === undefined) return emit.call(this, event, ...args)
    if (event === 'unhandledRejection') onRejection(args[0], args[1])
    else if (event === 'rejectionHandled') listener.onRejectionHandled(args[0])
    else if (event !== 'uncaughtException') return emit.call(this, event, ...args)
    // With --unhandled-rejections=strict, a rejection comes first as an exception.
    else if (args[1] === 'unhandledRejection') return true
    else if (listener.isShared) return emit.call(this, event, ...args)
    else listener.onUncaughtException(args[0])
    return true
  }

  emitter.emit = guarded
  if (needsListener) process.on('unhandledRejection', onRejection)
  return () => {
    if (emitter.emit === guarded) emitter.emit = emit
    if (needsListener) process.off('unhandledRejection', onRejection)
  }
}
