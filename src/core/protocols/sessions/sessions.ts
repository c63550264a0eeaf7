/**
 * Client sessions that deduplicate retried commands (Ongaro's thesis, 2014, 6.3). Each command has a sequence number, and a
 * retry gets the stored result instead of being executed again.
 *
 * Sessions are replicated state: they are in every snapshot, and expire only by the cluster's clock. The commands of an
 * expired session are rejected, so each command is executed at most once.
 */

export interface SessionLimits {
  /** At this limit, the longest idle session is evicted if it has been idle for `idleMinMs`. */
  readonly sessionsMax: number
  /** A session that was not used for this long is over. */
  readonly ttlMs: number
  /** This must be longer than any client retries a command. */
  readonly idleMinMs: number
  /** Commands of one session that may be under way at once. */
  readonly openMax: number
}

/** How a client names a command. */
export interface CommandNumber {
  readonly session: string
  /** 1, 2, 3, … in the order of sending. */
  readonly sequence: number
  /** The smallest number the client still waits for: what is below may be forgotten. */
  readonly lowest: number
}

export type Admission<Result> =
  /** The caller must execute the command and then call `finish`. */
  | { readonly kind: 'new' }
  | { readonly kind: 'repeated'; readonly answer: Result }
  /** There is no such session, or not any more. Whether the command was carried out is not known. */
  | { readonly kind: 'over' }
  /** The client itself said that it waits for this number no longer: it is never carried out now. */
  | { readonly kind: 'forgotten' }
  /** Too far ahead of the lowest number. */
  | { readonly kind: 'full' }

/** Plain data, as in a snapshot; sessions in order of their last use. */
export interface SessionPicture<Result> {
  readonly id: string
  readonly usedMs: number
  readonly lowest: number
  readonly answers: readonly (readonly [sequence: number, answer: Result])[]
}

export interface ClientSessions<Result> {
  /** @returns `false` if there is no room. `id` must never have been used before. */
  open(id: string, nowMs: number): boolean
  admit(number: CommandNumber, nowMs: number): Admission<Result>
  finish(number: CommandNumber, result: Result): void
  /** Whether `admit` would return a stored result. It changes nothing. */
  hasResult(number: CommandNumber): boolean
  close(id: string): void
  /** Forgets sessions that were not used for the time to live. `nowMs` never goes back. */
  expire(nowMs: number): void
  /** Later changes do not affect the snapshot. */
  picture(): readonly SessionPicture<Result>[]
  /** Replaces all sessions. */
  restore(snapshots: Iterable<SessionPicture<Result>>): void
  readonly size: number
  /** The total of `bytesOf` over all stored results. */
  readonly resultBytes: number
}

interface Session<Result> {
  usedMs: number
  lowest: number
  answers: Map<number, Result>
}

export function clientSessions<Result>(
  limits: SessionLimits,
  bytesOf: (result: Result) => number = () => 0,
): ClientSessions<Result> {
  const { sessionsMax, ttlMs, idleMinMs, openMax } = limits
  // In order of last use: time only grows, so the front is always the one idle longest.
  const sessions = new Map<string, Session<Result>>()
  let resultBytes = 0

  function remove(id: string): boolean {
    for (const result of sessions.get(id)?.answers.values() ?? []) resultBytes -= bytesOf(result)
    return sessions.delete(id)
  }

  function touch(id: string, session: Session<Result>, nowMs: number): void {
    session.usedMs = nowMs
    sessions.delete(id)
    sessions.set(id, session)
  }

  function freeCapacity(nowMs: number): boolean {
    if (sessions.size < sessionsMax) return true
    const [oldest] = sessions
    if (oldest === undefined || nowMs - oldest[1].usedMs < idleMinMs) return false
    return remove(oldest[0])
  }

  return {
    open(id, nowMs) {
      if (!freeCapacity(nowMs)) return false
      touch(id, { usedMs: nowMs, lowest: 1, answers: new Map() }, nowMs)
      return true
    },
    admit({ session: id, sequence, lowest }, nowMs) {
      const session = sessions.get(id)
      if (session === undefined) return { kind: 'over' }
      touch(id, session, nowMs)
      if (lowest > session.lowest) {
        session.lowest = lowest
        for (const [old, result] of session.answers) {
          if (old >= lowest) continue
          session.answers.delete(old)
          resultBytes -= bytesOf(result)
        }
      }
      if (sequence < session.lowest) return { kind: 'forgotten' }
      const result = session.answers.get(sequence)
      if (result !== undefined) return { kind: 'repeated', answer: result }
      return sequence >= session.lowest + openMax ? { kind: 'full' } : { kind: 'new' }
    },
    finish({ session: id, sequence }, result) {
      const session = sessions.get(id)
      if (session === undefined) return
      session.answers.set(sequence, result)
      resultBytes += bytesOf(result)
    },
    hasResult: ({ session, sequence }) => sessions.get(session)?.answers.has(sequence) ?? false,
    close: (id) => void remove(id),
    expire(nowMs) {
      for (const [id, { usedMs }] of sessions) {
        if (usedMs + ttlMs > nowMs) return
        remove(id)
      }
    },
    picture() {
      return [...sessions].map(([id, { usedMs, lowest, answers: results }]) => {
        return { id, usedMs, lowest, answers: [...results] }
      })
    },
    restore(snapshots) {
      sessions.clear()
      resultBytes = 0
      for (const { id, usedMs, lowest, answers: results } of snapshots) {
        sessions.set(id, { usedMs, lowest, answers: new Map(results) })
        for (const [, result] of results) resultBytes += bytesOf(result)
      }
    },
    get resultBytes() {
      return resultBytes
    },
    get size() {
      return sessions.size
    },
  }
}
