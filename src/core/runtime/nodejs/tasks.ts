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
  turn.stopTracking = v8.promiseHooks.onSettled((promise) => foreign.add(promise)) as () => void
}

/**
 * Decides which events of `process` belong to the current turn. Each method returns what `emit` would: whether the event was
 * handled. An unhandled exception ends the process.
 *
 * One rejection can cause two events, whose order depends on `--unhandled-rejections`:
 *
 * | mode | first | then |
 * | --- | --- | --- |
 * | `throw`, the default | `unhandledRejection` | `uncaughtException`, if nothing has handled the first |
 * | `strict` | `uncaughtException`, without the promise | `unhandledRejection` |
 * | the others | `unhandledRejection` | nothing |
 *
 * Only the promise shows whose rejection it is. So an exception that comes first is held back until the second event.
 */
class TurnEvents {
  readonly #emit: Emit
  /** In strict mode, the arguments of the exception that is held back. */
  #heldBack: unknown[] | undefined
  /** In the default mode, the application has left its own rejection unhandled, so the exception that follows is its own too. */
  #isEscalating = false

  constructor(emit: Emit) {
    this.#emit = emit
  }

  onRejection({ listener, foreign }: Turn, args: unknown[]): boolean {
    const [reason] = args
    const promise: object = Object(args[1])
    const exception = this.#heldBack
    this.#heldBack = undefined
    if (foreign?.has(promise)) return this.#passRejection(args, exception)

    this.#isEscalating = false
    owners.set(promise, listener)
    if (isDeno) onHandled(promise, () => listener.onRejectionHandled(promise))
    listener.onUnhandledRejection(promise, reason)
    return true
  }

  onException({ listener }: Turn, args: unknown[]): boolean {
    const [error, origin] = args
    if (origin === 'unhandledRejection') {
      if (this.#isEscalating) return this.#pass('uncaughtException', args)
      this.#heldBack = args
      return true
    }
    // In a shared turn, any callback of the application may have thrown it.
    if (listener.isShared) return this.#pass('uncaughtException', args)
    listener.onUncaughtException(error)
    return true
  }

  /** Gives the application both events of its own rejection, in their order. */
  #passRejection(args: unknown[], exception: unknown[] | undefined): boolean {
    if (exception !== undefined) {
      const isCaught = this.#pass('uncaughtException', exception)
      // Node was told that it is handled, so it must be raised again to end the process.
      if (!isCaught) throw exception[0]
    }
    const isHandled = this.#pass('unhandledRejection', args)
    this.#isEscalating = !isHandled && exception === undefined
    return isHandled
  }

  #pass(event: string, args: unknown[]): boolean {
    return this.#emit.call(process, event, ...args)
  }
}

/** Wraps `process.emit`. @returns a function that restores it, unless another wrapper has been put on top. */
function intercept(): () => void {
  const { emit } = emitter
  const events = new TurnEvents(emit)

  function guarded(this: unknown, event: string | symbol, ...args: unknown[]): boolean {
    const turn = turns.at(-1)
    if (turn === undefined) return emit.call(this, event, ...args)
    if (event === 'unhandledRejection') return events.onRejection(turn, args)
    if (event === 'uncaughtException') return events.onException(turn, args)
    const isOurs = event === 'rejectionHandled' && notifyHandled(...args)
    return isOurs || emit.call(this, event, ...args)
  }

  emitter.emit = guarded
  const stopListening = isDeno ? listenInDeno() : undefined
  return () => {
    if (emitter.emit === guarded) emitter.emit = emit
    stopListening?.()
  }
}

function listenInDeno(): () => void {
  process.on('unhandledRejection', throwIfAlone)
  // Deno reports this after the turn, so that listener stays.
  process.off('rejectionHandled', notifyHandled).on('rejectionHandled', notifyHandled)
  return () => void process.off('unhandledRejection', throwIfAlone)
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
