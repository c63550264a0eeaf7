/**
 * Work that a program has begun and not awaited. Node keeps such a process alive, so a promise that was forgotten still
 * rejects. The simulator waits for it too, but for a limited time.
 */
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { Incarnation } from './incarnation.ts'

/** A timer with a longer delay does not count as pending work. */
export const pendingMsMax = 30_000
const pollMs = 100

const owners = new WeakMap<
  Runtime,
  { readonly incarnation: Incarnation; readonly isAwaited: boolean }
>()

export function registerRuntime(
  runtime: Runtime,
  incarnation: Incarnation,
  isAwaited: boolean,
): void {
  owners.set(runtime, { incarnation, isAwaited })
}

/** Whether the run waits for this process to end, as it does for a client. */
export const isAwaited = (runtime: Runtime): boolean => owners.get(runtime)?.isAwaited ?? true

function hasPendingWork(runtime: Runtime): boolean {
  const { incarnation } = owners.get(runtime) ?? {}
  return incarnation !== undefined && incarnation.waiting > incarnation.idleTimers
}

/** Resolves when the process has no timer or I/O pending, or after `withinMs`. */
export async function waitForPendingWork(
  runtime: Runtime,
  withinMs: number = pendingMsMax,
): Promise<void> {
  // A call that was not awaited may not have reached its first timer or I/O yet.
  await new Promise<void>(runtime.timers.defer)
  for (let waitedMs = 0; waitedMs < withinMs && hasPendingWork(runtime); waitedMs += pollMs) {
    await sleep(runtime.timers, pollMs)
  }
}
