/**
 * Deduplicates commands that clients retry. A command may be in the log twice, but it is applied once and its first result is
 * returned again. The sessions are part of the replicated state and of every snapshot, and use the slot number as their clock.
 */
import { clientSessions, type SessionPicture } from '../../sessions/sessions.ts'
import { decode, encode } from './codec.ts'
import type { ClientReply, ClientRequest, PaxosMachine } from './types.ts'

export interface DeduplicatingMachine {
  /** @returns The response for the client. */
  apply(slot: number, data: Uint8Array): ClientReply | undefined
  snapshot(): Uint8Array
  restore(state: Uint8Array): void
}

interface MachineSnapshot {
  readonly sessions: readonly SessionPicture<Uint8Array>[]
  readonly state: Uint8Array
}

export function withDeduplication(
  machine: PaxosMachine,
  sessionsMax: number,
): DeduplicatingMachine {
  // Sessions never expire by age. The longest idle one is evicted when the table is full.
  const limits = { sessionsMax, ttlMs: Number.MAX_SAFE_INTEGER, idleMinMs: 0, openMax: 1 }
  const sessions = clientSessions<Uint8Array>(limits)
  return {
    apply(slot, data) {
      const request = decode<ClientRequest>(data)
      const { id } = request
      if (request.kind === 'open') {
        const session = `s${slot}`
        sessions.open(session, slot)
        return { kind: 'opened', id, session }
      }
      if (request.kind !== 'do') return undefined
      const { session, sequence, command } = request
      const number = { session, sequence, lowest: sequence }
      const admission = sessions.admit(number, slot)
      if (admission.kind === 'repeated') return { kind: 'done', id, answer: admission.answer }
      if (admission.kind !== 'new') return { kind: 'session-over', id }
      const result = machine.apply(slot, command)
      sessions.finish(number, result)
      return { kind: 'done', id, answer: result }
    },
    snapshot() {
      const snapshot: MachineSnapshot = { sessions: sessions.picture(), state: machine.snapshot() }
      return encode(snapshot)
    },
    restore(bytes) {
      const snapshot = decode<MachineSnapshot>(bytes)
      sessions.restore(snapshot.sessions)
      machine.restore(snapshot.state)
    },
  }
}
