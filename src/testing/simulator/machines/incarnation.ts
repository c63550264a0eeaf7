/**
 * An incarnation is one execution of a process, from its start to its exit. Every event belongs to one. When it dies, its
 * events are dropped, as after SIGKILL: no promise settles, no `finally` block runs, and no abort signal fires.
 */

import type { Runtime } from '../../../core/runtime/runtime.ts'

/** `exit` closes sockets gracefully, `kill` breaks them, and `power-cut` notifies no peer. */
export type ExitKind = 'exit' | 'kill' | 'power-cut'

export interface Incarnation {
  /** `machine/process` */
  readonly name: string
  /** The key of this incarnation's random streams. */
  readonly key: number
  /** How many events it has scheduled: with `key`, it orders events of one instant. */
  scheduled: number
  /** How many of its events wait in the queue. */
  waiting: number
  /** How many of those are timers that keep no process alive. */
  idleTimers: number
  alive: boolean
  /** None of its events runs before this virtual time. */
  pausedUntilUs: number
  /** How many of its events the current pause has postponed. The count preserves their order. */
  deferred: number
  /** The kernel's cleanup when the process ends, such as closing sockets and releasing locks. */
  readonly endings: Set<(death: ExitKind) => void>
  /** Set when its program starts. */
  runtime: Runtime | undefined
}

export function createIncarnation(name: string, key: number): Incarnation {
  return {
    name,
    key,
    scheduled: 0,
    waiting: 0,
    idleTimers: 0,
    alive: true,
    pausedUntilUs: 0,
    deferred: 0,
    endings: new Set(),
    runtime: undefined,
  }
}

/** Returns a promise that never settles, for calls made by a dead process. */
export function never<Value>(): Promise<Value> {
  return new Promise(() => {})
}
