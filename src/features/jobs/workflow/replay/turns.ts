/**
 * Runs a workflow function in turns. A turn is one activation of the function: a deferred callback, which delivers one result,
 * and the microtasks that follow it. The callbacks of a batch run back to back, so no other code runs during a turn, and any
 * unhandled error in it belongs to the function.
 */
import type { Timer } from '../../../../core/runtime/clock.ts'
import type { Runtime, TurnListener } from '../../../../core/runtime/runtime.ts'

/** How long the function may await something else while no flow call is pending. */
const foreignWaitMs = 10_000

export class Turns implements TurnListener {
  readonly about: TurnListener['about']
  readonly onUncaughtException: (error: unknown) => void
  /** The reasons of the promises that were rejected and have not been awaited. */
  readonly unhandled: Map<unknown, unknown> = new Map()
  isActive = false
  isShared = false
  /** The function has replied, emitted, tagged or set its progress. */
  hasPublished = false
  onActive: ((isActive: boolean) => void) | undefined
  readonly #runtime: Runtime
  #endGuard: (() => void) | undefined
  #resume: (() => void) | undefined

  constructor(runtime: Runtime, about: TurnListener['about'], onError: (error: unknown) => void) {
    this.#runtime = runtime
    this.about = about
    this.onUncaughtException = onError
  }

  /** The function awaits something other than a flow call, and no call is pending. */
  get isAwaiting(): boolean {
    return this.#resume !== undefined
  }

  onUnhandledRejection(promise: unknown, reason: unknown): void {
    this.unhandled.set(promise, reason)
  }

  onRejectionHandled(promise: unknown): void {
    this.unhandled.delete(promise)
  }

  /** Calls `action` in each of `count` turns, which share one iteration of the event loop. */
  run(count: number, action: () => unknown): Promise<void> {
    return new Promise((resolve) => {
      let left = count
      const tick = (): void => {
        this.isShared = false
        this.#setActive(left-- > 0)
        if (this.isActive) action()
        else resolve()
      }
      for (let index = 0; index <= count; index++) this.#runtime.timers.defer(tick)
    })
  }

  /** Waits for a function that awaits something other than a flow call. @returns whether it has gone on in time. */
  awaitFunction(background: boolean): Promise<boolean> {
    return new Promise((resolve) => {
      const expire = (): void => {
        this.#resume = undefined
        resolve(false)
      }
      const timer: Timer = this.#runtime.timers.schedule(foreignWaitMs, expire, { background })
      this.#resume = () => {
        timer.cancel()
        this.#resume = undefined
        this.isShared = true
        this.#setActive(true)
        resolve(this.run(0, () => {}).then(() => true))
      }
    })
  }

  /** Starts a turn, if `awaitFunction` is waiting. @returns whether it was. */
  resume(): boolean {
    const resume = this.#resume
    resume?.()
    return resume !== undefined
  }

  #setActive(isActive: boolean): void {
    this.isActive = isActive
    this.onActive?.(isActive)
    this.#endGuard?.()
    this.#endGuard = isActive ? this.#runtime.guardTurn?.(this) : undefined
  }
}
