/**
 * Waits and assertions for the rules. Time is counted in short timers, so it stretches when the machine is busy.
 */
import { setTimeout } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

/** A broken rule. Any other error is a broken probe, and never counts as an expected failure. */
export class Violation extends Error {}

/** Far above any correct wait, and far below the leases and timeouts of the probes. */
export const patienceMs = 20_000
const stepMs = 20

/** A case in the simulator replaces it. Those cases run one at a time. */
export const time = { sleep: (ms: number): Promise<unknown> => setTimeout(ms) }

export function check(holds: unknown, problem: string, cause?: unknown): asserts holds {
  if (!holds) throw new Violation(problem, cause === undefined ? {} : { cause })
}

/** @returns whether it held in time. */
export async function within(ms: number, holds: () => unknown): Promise<boolean> {
  for (let waitedMs = 0; !(await holds()); waitedMs += stepMs) {
    if (waitedMs >= ms) return false
    await time.sleep(stepMs)
  }
  return true
}

export const pause = (ms: number) => within(ms, () => false)

export async function eventually(holds: () => unknown, problem: string, ms = patienceMs) {
  check(await within(ms, holds), problem)
}

/** Makes the state of a promise readable, and handles its rejection. */
export function watch(promise: PromiseLike<unknown>) {
  const call = { isSettled: false, hasFailed: false, value: undefined, error: undefined }
  promise.then(
    (value) => Object.assign(call, { isSettled: true, value }),
    (error) => Object.assign(call, { isSettled: true, hasFailed: true, error }),
  )
  return call
}

/** Calls that failed for lack of capacity must say that they had no effect. */
export function checkRefusals(calls: readonly ReturnType<typeof watch>[]) {
  const { error } =
    calls.find(({ hasFailed, error }) => hasFailed && error.outcome !== 'not-applied') ?? {}
  check(error === undefined, `a call ended as ${error?.outcome}: ${error?.message}`, error)
}

export async function succeeds<Value>(
  promise: PromiseLike<Value>,
  what: string,
  ms = patienceMs,
): Promise<Value> {
  const call = watch(promise)
  await Promise.race([Promise.allSettled([promise]), within(ms, () => call.isSettled)])
  check(call.isSettled, `${what} did not end`)
  check(!call.hasFailed, `${what} failed: ${call.error?.message}`, call.error)
  return call.value
}

export function gate() {
  let open = () => {}
  const opened = new Promise<void>((resolve) => {
    open = resolve
  })
  return { open, opened }
}

export const names = (prefix: string, length: number) =>
  Array.from({ length }, (_, at) => `${prefix}-${at}`)

setFlagsFromString('--expose-gc')
export const collectGarbage: () => void = runInNewContext('gc')
