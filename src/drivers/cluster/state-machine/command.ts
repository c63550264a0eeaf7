/**
 * The versioned JSON format of commands in the Raft log and of their results. A command carries the leader's timestamp, so
 * that members never read a clock while they apply it.
 */
import type { CommandNumber } from '../../../core/protocols/sessions/sessions.ts'
import { fromWireError, type WireError } from '../connection/error-codec.ts'
import { parseMarkedJson, toMarkedJson } from '../connection/marked-json.ts'

/** Version 0.1 wrote 1. */
export const commandFormat: number = 2

export interface Command {
  /** `leases.acquire`, `clock.lead`, … */
  readonly call: string
  /** The namespace, for calls on stores. */
  readonly in?: string
  readonly with: readonly unknown[]
  /** Deduplicates retries. It is absent if the command is safe to repeat. */
  readonly number?: CommandNumber
  /** The leader's reading of the cluster's clock, and the term in which it leads. */
  readonly stamp?: ClockStamp
}

export interface ClockStamp {
  readonly term: number
  readonly nowMs: number
}

/** The reason why a command was not executed. */
export type CommandRefusal =
  /** A former leader stamped this attempt, so it had no effect. */
  'stale-stamp' | 'session-over' | 'forgotten' | 'too-many-open'

export type CommandReply =
  | { readonly answer?: unknown }
  | { readonly error: WireError }
  | { readonly refused: CommandRefusal }

const encoder = new TextEncoder()
const decoder = new TextDecoder()

export function encodeCommand(command: Command): Uint8Array {
  return encoder.encode(toMarkedJson({ v: commandFormat, ...command }))
}

/** @returns `undefined` if these bytes are no command of this format. */
export function decodeCommand(bytes: Uint8Array): Command | undefined {
  try {
    const command = parseMarkedJson(decoder.decode(bytes)) as Command & { v: number }
    return isCommand(command) ? command : undefined
  } catch {
    return undefined
  }
}

function isCommand(value: Partial<Command> & { v?: unknown }): value is Command & { v: number } {
  const { v, call, with: values, in: namespace = '', number, stamp } = value
  if (v !== commandFormat || typeof call !== 'string' || !Array.isArray(values)) return false
  if (typeof namespace !== 'string') return false
  if (
    stamp !== undefined &&
    !(isNonNegativeInteger(stamp.term) && isNonNegativeInteger(stamp.nowMs))
  )
    return false
  if (number === undefined) return true
  const { session, sequence, lowest } = number
  return (
    typeof session === 'string' && isNonNegativeInteger(sequence) && isNonNegativeInteger(lowest)
  )
}

function isNonNegativeInteger(value: unknown): boolean {
  return Number.isSafeInteger(value) && Number(value) >= 0
}

export function encodeReply(reply: CommandReply): string {
  return toMarkedJson({ v: commandFormat, ...reply })
}

export function decodeReply(bytes: Uint8Array): CommandReply {
  return parseMarkedJson(decoder.decode(bytes)) as CommandReply
}

/** What the command returned. @throws the error it ended with. */
export function unwrapReply(reply: CommandReply): unknown {
  if ('error' in reply) throw fromWireError(reply.error)
  return 'answer' in reply ? reply.answer : undefined
}
