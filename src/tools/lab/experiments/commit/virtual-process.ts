/**
 * A process in virtual time for code that uses promises: the part of `Runtime` that a coordinator needs, and calls to
 * other members with a timeout. A killed process is never called again, so its promises never settle.
 */
import { OutcomeUnknownError } from '../../../../core/errors/errors.ts'
import type { Machine, Outputs } from '../../../../core/protocols/machine.ts'
import type { Timer } from '../../../../core/runtime/clock.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'
import { drawId } from '../../../../testing/simulator/seeded-random.ts'
import type { Note } from '../../world/appearance.ts'
import type { MemberContext } from '../../world/experiment.ts'
import { Outbox } from '../../world/outbox.ts'
import type { Call, Message } from './servers.ts'

const callTimeoutMs = 150

export class VirtualProcess implements Machine<Message, Note> {
  readonly isAsync = true
  protected readonly runtime: Omit<Runtime, 'cryptography' | 'network' | 'disk' | 'sql'>
  protected readonly outbox: Outbox<Message> = new Outbox()
  protected nowMs: number
  readonly #timers = new Set<{ readonly atMs: number; readonly callback: () => void }>()
  readonly #pending = new Map<string, (value: unknown) => void>()
  readonly #failures: unknown[] = []

  constructor({ id, nowMs, draws }: MemberContext<unknown>) {
    this.nowMs = nowMs
    this.runtime = {
      identity: { machine: id, process: id, incarnation: drawId(draws) },
      clock: { bootId: id, wallMs: () => this.nowMs, monotonicMs: () => this.nowMs },
      timers: {
        schedule: (delayMs, callback) => this.#schedule(delayMs, callback),
        defer: (callback) => void this.#schedule(0, callback),
      },
      random: {
        fraction: () => draws.fraction(),
        bytes: (_, length) => Uint8Array.from({ length }, () => draws.below(256)),
        id: () => drawId(draws),
      },
      tasks: { spawn: (_, work) => void work().catch((error) => this.#failures.push(error)) },
      probe: { note() {}, chance: () => false },
    }
  }

  call<Value>(to: string, call: Call): Promise<Value> {
    const id = this.runtime.random.id('call')
    this.outbox.send(to, { id, call })
    return new Promise<Value>((resolve, reject) => {
      const timer = this.#schedule(callTimeoutMs, () =>
        reject(new OutcomeUnknownError(`${to} did not answer`)),
      )
      this.#pending.set(id, (value) => {
        timer.cancel()
        resolve(value as Value)
      })
    }).finally(() => this.#pending.delete(id))
  }

  receive(nowMs: number, _from: string, { id, answer: result }: Message): void {
    this.nowMs = nowMs
    this.#pending.get(id)?.(result?.value)
  }

  tick(nowMs: number): void {
    this.nowMs = nowMs
    for (const timer of [...this.#timers].sort((a, b) => a.atMs - b.atMs)) {
      if (timer.atMs <= nowMs && this.#timers.delete(timer)) timer.callback()
    }
  }

  wakeAtMs(): number {
    let firstMs = Infinity
    for (const { atMs } of this.#timers) firstMs = Math.min(firstMs, atMs)
    return firstMs
  }

  /** @throws what a background task has thrown. */
  take(): Outputs<Message, Note> {
    if (this.#failures.length > 0) throw this.#failures[0]
    return this.outbox.take()
  }

  #schedule(delayMs: number, callback: () => void): Timer {
    const timer = { atMs: this.nowMs + delayMs, callback }
    this.#timers.add(timer)
    return { cancel: () => void this.#timers.delete(timer) }
  }
}
