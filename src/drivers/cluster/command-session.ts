/**
 * Numbers a client's commands within a session, so that the cluster can deduplicate retries.
 */
import { LimitExceededError } from '../../core/errors/errors.ts'
import type { CommandNumber } from '../../core/protocols/sessions/sessions.ts'

export interface CommandSequencer {
  /** A number for one command. Opens a session if there is none. */
  take(): Promise<ReservedNumber>
  /** Discards a session that the cluster no longer knows. */
  forget(session: string): void
}

export interface ReservedNumber {
  readonly session: string
  /** Call this for each attempt, because the lowest pending number changes. */
  toWire(): CommandNumber
  /** Marks the command as no longer pending. */
  done(): void
}

interface OpenSession {
  readonly id: string
  last: number
  /** The pending sequence numbers, in ascending order. */
  readonly open: Set<number>
}

/** A little less than the cluster allows for one session. */
const inFlightMax = 1_000
const waitingMax = 10_000

export function createSequencer(openSession: () => Promise<string>): CommandSequencer {
  let current: OpenSession | undefined
  let opening: Promise<OpenSession> | undefined
  const waiting: (() => void)[] = []

  async function session(): Promise<OpenSession> {
    if (current !== undefined) return current
    opening ??= openSession()
      .then((id) => {
        current = { id, last: 0, open: new Set() }
        return current
      })
      .finally(() => {
        opening = undefined
      })
    return opening
  }

  return {
    async take() {
      let owner = await session()
      while (owner.last + 1 - lowest(owner) >= inFlightMax) {
        if (waiting.length >= waitingMax) {
          throw new LimitExceededError(`${waitingMax} commands wait to be sent`)
        }
        await new Promise<void>((resume) => waiting.push(resume))
        owner = await session()
      }
      const reservedIn = owner
      reservedIn.last += 1
      const sequence = reservedIn.last
      reservedIn.open.add(sequence)
      return {
        session: reservedIn.id,
        toWire: () => ({ session: reservedIn.id, sequence, lowest: lowest(reservedIn) }),
        done() {
          reservedIn.open.delete(sequence)
          if (waiting.length > 0) for (const resume of waiting.splice(0, inFlightMax)) resume()
        },
      }
    },
    forget(id) {
      if (current?.id === id) current = undefined
    },
  }
}

function lowest({ open, last }: OpenSession): number {
  for (const first of open) return first
  return last + 1
}
