/**
 * The leader's view of a follower. In `probing` mode it sends one append at a time to find where the logs match. In
 * `replicating` mode it pipelines appends, until a rejection or a lost connection returns it to `probing`. In `snapshot` mode
 * the follower needs entries that were compacted.
 */
import type { MemberId } from '../log/entry.ts'
import type { Progress } from '../state.ts'

export function newProgress(id: MemberId, next: number): Progress {
  return {
    id,
    mode: 'probing',
    match: 0,
    matchRound: 0,
    next,
    inflight: [],
    inflightBytes: 0,
    waiting: false,
    nudgeDue: false,
    active: false,
    round: 0,
    roundSentMs: -Infinity,
    commitSent: 0,
  }
}

export function becomeProbing(progress: Progress, next: number): void {
  progress.mode = 'probing'
  progress.next = Math.max(next, progress.match + 1)
  progress.waiting = false
  progress.nudgeDue = false
  progress.commitSent = 0
  forgetInflight(progress)
}

export function becomeReplicating(progress: Progress): void {
  progress.mode = 'replicating'
  progress.next = progress.match + 1
  progress.waiting = false
  forgetInflight(progress)
}

export function awaitSnapshot(progress: Progress): void {
  progress.mode = 'snapshot'
  progress.waiting = false
  progress.nudgeDue = false
  forgetInflight(progress)
}

/** @returns Whether `match` advanced. */
export function advanceMatch(progress: Progress, index: number): boolean {
  settleInflight(progress, index)
  if (index <= progress.match) return false
  progress.match = index
  progress.next = Math.max(progress.next, index + 1)
  return true
}

function settleInflight(progress: Progress, index: number): void {
  let settled = 0
  for (const { lastIndex, bytes } of progress.inflight) {
    if (lastIndex > index) break
    progress.inflightBytes -= bytes
    settled += 1
  }
  if (settled > 0) progress.inflight.splice(0, settled)
}

function forgetInflight(progress: Progress): void {
  progress.inflight.length = 0
  progress.inflightBytes = 0
}
