/**
 * Work that no caller awaits, and where its failures go: background tasks, and the turns of workflow functions.
 */
import process from 'node:process'
import v8 from 'node:v8'
import type { Timers } from '../clock.ts'
import { withoutContext } from '../lifecycle/continuation.ts'
import { processWide } from '../modules/process-wide.ts'
import type { TurnListener } from '../runtime.ts'
import type { Tasks } from '../tasks.ts'
import { createBunTurnGuard, onHandled } from './bun-turn-guard.ts'

export type TaskFailed = (name: string, error: unknown) => void

export function nodeTasks(timers: Timers, onTaskFailed: TaskFailed): Tasks {
  return {
    spawn(name, work) {
      // `then` rather than a direct call: work that throws at once is a rejection like any other.
      void withoutContext(timers, () =>
        Promise.resolve()
          .then(work)
          .catch((error: unknown) => onTaskFailed(name, error)),
      )
    },
  }
}

type Emit = (this: unknown, event: string | symbol, ...args: unknown[]) => boolean

interface Turn {
  readonly listener: TurnListener
  /** In a shared turn, the promises that later callbacks have settled. */
  foreign?: WeakSet<object>
  stopTracking?: () => void
}

const emitter = process as unknown as { emit: Emit }
const isBun = 'Bun' in globalThis
const isDeno = 'Deno' in globalThis
/** Shared turns can overlap. The last is the one that runs. */
const turns: Turn[] = []
const owners = new WeakMap<object, TurnListener>()
let restore = (): void => {}

/**
 * Keeps what a workflow function leaves unhandled from ending the process. Node reports unhandled rejections when the microtasks
 * of a callback have run, and before the next callback, so those that it reports during a turn belong to that turn.
 *
 * A listener on `process` would not do: the application's own listeners would be called too, and they usually exit. So `emit` is
 * wrapped for the length of the turn.
 */
export function guardTurn(listener: TurnListener): () => void {
  if (isBun) return processWide('turns.bunGuard', createBunTurnGuard)(listener)
  const turn: Turn = { listener }
  turns.push(turn)
  if (turns.length === 1) restore = intercept()
  // A tick that a microtask schedules runs after all microtasks, when the function is waiting again.
  if (listener.isShared) queueMicrotask(() => process.nextTick(trackForeignPromises, turn))
  return () => {
    if (!turns.includes(turn)) return
    turn.stopTracking?.()
    turns.splice(turns.indexOf(turn), 1)
    if (turns.length === 0) restore()
  }
}

function trackForeignPromises(turn: Turn): void {
  if (!turns.includes(turn)) return
  const foreign = new WeakSet<object>()
  turn.foreign = foreign
  // Older versions of Deno have no promise hooks.
  turn.stopTracking = v8.promiseHooks?.onSettled((promise) => foreign.add(promise)) as () => void
}

function intercept(): () => void {
  const { emit } = emitter
  /** With --unhandled-rejections=strict, a rejection comes first as an exception, without its promise. */
  let strictArgs: unknown[] | undefined

  function takeRejection({ listener, foreign }: Turn, reason: unknown, promise: object): boolean {
    const exception = strictArgs
    strictArgs = undefined
    if (foreign?.has(promise)) {
      if (exception && !emit.call(process, 'uncaughtException', ...exception)) throw exception[0]
      return false
    }
    owners.set(promise, listener)
    if (isDeno) onHandled(promise, () => listener.onRejectionHandled(promise))
    listener.onUnhandledRejection(promise, reason)
    return true
  }

  /** A rejection that no listener has handled is raised as an exception. */
  let isEscalating = false

  function guarded(this: unknown, event: string | symbol, ...args: unknown[]): boolean {
    const turn = turns.at(-1)
    const pass = (): boolean => emit.call(this, event, ...args)
    if (turn === undefined) return pass()
    if (event === 'unhandledRejection') {
      const isStrict = strictArgs !== undefined
      const isHandled = takeRejection(turn, args[0], Object(args[1])) || pass()
      isEscalating = !isHandled && !isStrict
      return isHandled
    }
    if (event === 'rejectionHandled') return notifyHandled(...args) || pass()
    if (event !== 'uncaughtException') return pass()
    if (args[1] === 'unhandledRejection') {
      if (isEscalating) return pass()
      strictArgs = args
    } else if (turn.listener.isShared) return pass()
    else turn.listener.onUncaughtException(args[0])
    return true
  }

  emitter.emit = guarded
  if (isDeno) {
    process.on('unhandledRejection', throwIfAlone)
    // Deno reports this after the turn.
    process.off('rejectionHandled', notifyHandled).on('rejectionHandled', notifyHandled)
  }
  return () => {
    if (emitter.emit === guarded) emitter.emit = emit
    if (isDeno) process.off('unhandledRejection', throwIfAlone)
  }
}

/** Deno passes the reason before the promise. */
function notifyHandled(...args: unknown[]): boolean {
  const promise = Object(args.at(-1))
  owners.get(promise)?.onRejectionHandled(promise)
  return owners.delete(promise)
}

/** Deno calls `emit` only if there is a listener, which must not hide a rejection of the application. */
function throwIfAlone(reason: unknown): void {
  if (process.listenerCount('unhandledRejection') === 1) throw reason
}
