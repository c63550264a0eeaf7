/**
 * Keeps a second process out of a move. The active process rewrites the target's mark twice a second by compare-and-set.
 * Another takes over only after the mark has stayed unchanged for a while, and the first then fails at its next write.
 */
import { StoreBusyError } from '../../core/errors/errors.ts'
import { parseMark } from '../../core/ports/transfer/move-mark.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { sleep } from '../../core/runtime/sleep.ts'
import type { Store, TargetMark } from './store.ts'

const heartbeatMs = 500
const pollMs = 100

const busyError = ({ title }: Store): StoreBusyError =>
  new StoreBusyError(`another "holdfast move" is writing to ${title}; wait until it has ended`)

/** @returns the target's mark, once no process works on it. @throws {StoreBusyError} */
export async function waitForIdleMark(
  { timers }: Runtime,
  target: Store,
  silenceMs: number,
): Promise<string | undefined> {
  const text = await target.readMark()
  if ((parseMark(text) as TargetMark).run?.heartbeat === undefined) return text
  for (let waitedMs = 0; waitedMs < silenceMs; waitedMs += pollMs) {
    await sleep(timers, pollMs)
    if ((await target.readMark()) !== text) throw busyError(target)
  }
  return text
}

export interface Claim {
  /** Returns the mark that was stored last. */
  mark(): TargetMark
  /** @throws {StoreBusyError} another process has taken over. After any failure, all later calls fail too. */
  update(change: (mark: TargetMark) => TargetMark): Promise<void>
  /** Renews the claim if that is overdue: while this process was suspended, another may have finished the move. @throws as `update` */
  confirm(): Promise<void>
  /** Lets the next process continue at once, if the target answers. */
  release(): Promise<void>
}

/**
 * The first `update` acquires the claim.
 * @param text the result of `waitForIdleMark`.
 */
export function createClaim(
  { clock, timers, random }: Runtime,
  target: Store,
  text: string | undefined,
): Claim {
  const owner = random.id('move')
  let stored = text
  let writes = 0
  /** By the wall clock, which also runs while the machine sleeps. */
  let renewedAtMs = 0
  let last: Promise<void> = Promise.resolve()
  let isReleased = false

  function update(change: (mark: TargetMark) => TargetMark): Promise<void> {
    last = last.then(async () => {
      const { run, ...rest } = change(parseMark(stored))
      writes += 1
      const heartbeat = isReleased ? undefined : `${owner} ${writes}`
      const next = JSON.stringify({ ...rest, run: run && { ...run, heartbeat } })
      if (next === stored) return
      const sentAtMs = clock.wallMs()
      if (!(await target.swapMark(stored, next))) throw busyError(target)
      renewedAtMs = sentAtMs
      stored = next
    })
    return last
  }

  function beat(): void {
    const renewing = writes === 0 ? last : update((mark) => mark)
    // The next checkpoint reports a failure.
    renewing.then(scheduleBeat, () => {})
  }
  function scheduleBeat(): void {
    if (!isReleased) timer = timers.schedule(heartbeatMs, beat, { background: true })
  }
  let timer = timers.schedule(heartbeatMs, beat, { background: true })

  return {
    mark: () => parseMark(stored),
    update,
    confirm: () => (clock.wallMs() - renewedAtMs < 2 * heartbeatMs ? last : update((mark) => mark)),
    async release() {
      isReleased = true
      timer.cancel()
      // If this fails, the next process waits for `silenceMs`.
      await (writes === 0 ? last : update((mark) => mark)).catch(() => {})
    },
  }
}
