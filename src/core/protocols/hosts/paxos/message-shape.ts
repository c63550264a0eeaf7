/**
 * Validation of Paxos datagrams, so that a malformed one changes nothing. It does not detect a member that lies.
 */
import type { Message } from '../../paxos/message.ts'
import { decode } from './codec.ts'
import type { ClientReply, ClientRequest } from './types.ts'

type Check = (value: unknown) => boolean
type Kinds<Union extends { readonly kind: string }> = Readonly<Record<Union['kind'], Check>>

const text: Check = (value) => typeof value === 'string'
const count: Check = (value) => Number.isSafeInteger(value) && Number(value) >= 0
const bytes: Check = (value) => value instanceof Uint8Array
const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null
const list =
  (check: Check): Check =>
  (value) =>
    Array.isArray(value) && value.every(check)

/** Further fields are allowed, because later releases may add some. */
function shape(fields: Readonly<Record<string, Check>>): Check {
  const checks = Object.entries(fields)
  return (value) => isObject(value) && checks.every(([name, check]) => check(value[name]))
}

function oneOf(kinds: Readonly<Record<string, Check>>): Check {
  const byKind = new Map<unknown, Check>(Object.entries(kinds))
  return (value) => isObject(value) && byKind.get(value.kind)?.(value) === true
}

const ballot = shape({ round: count, node: text })
const configuration = shape({
  members: list(text),
  retired: list(text),
  quorums: shape({ prepare: count, accept: count }),
  addresses: (value) => isObject(value) && Object.values(value).every(text),
})

const isRequest = oneOf({
  open: shape({ id: text }),
  do: shape({ id: text, session: text, sequence: count, command: bytes }),
  ask: shape({ id: text, question: bytes }),
} satisfies Kinds<ClientRequest>)

const isReply = oneOf({
  done: shape({ id: text, answer: bytes }),
  opened: shape({ id: text, session: text }),
  elsewhere: shape({ id: text, address: (value) => value === undefined || text(value) }),
  'session-over': shape({ id: text }),
} satisfies Kinds<ClientReply>)

const value = oneOf({
  nothing: () => true,
  // A command that cannot be read would stop every member that applies it.
  command: shape({ data: (data) => bytes(data) && isRequest(tryDecode(data as Uint8Array)) }),
  configuration: shape({ configuration }),
})
const entries = list(shape({ slot: count, ballot, value }))

const isEnvelope = shape({ from: text, to: text })
const isBody = oneOf({
  prepare: shape({ ballot, start: count }),
  promise: shape({ ballot, start: count, end: count, entries, floor: count, commit: count }),
  refused: shape({ ballot, promised: ballot }),
  accept: shape({ ballot, entries: list(shape({ slot: count, value })), commit: count }),
  accepted: shape({ ballot, slots: list(count) }),
  heartbeat: shape({ ballot, commit: count, round: count }),
  'heartbeat-reply': shape({ ballot, round: count }),
  learn: shape({ start: count }),
  learned: shape({ entries, commit: count }),
  'snapshot-ask': shape({ slot: count, position: count }),
  'snapshot-piece': shape({
    slot: count,
    position: count,
    sizeBytes: count,
    bytes,
    configurations: list(shape({ from: count, configuration })),
  }),
  leave: shape({ commit: count }),
  released: shape({ commit: count }),
  admit: shape({ disk: text }),
  'admit-reply': shape({ disk: text, known: text }),
} satisfies Kinds<Message>)

function tryDecode(datagram: Uint8Array): unknown {
  try {
    return decode(datagram)
  } catch {
    return undefined // any host can send a datagram
  }
}

/** @returns `undefined` if it is neither a member's message nor a client's request. */
export function parseMemberInput(datagram: Uint8Array): Message | ClientRequest | undefined {
  const message = tryDecode(datagram)
  const isValid =
    isObject(message) &&
    ('from' in message ? isEnvelope(message) && isBody(message) : isRequest(message))
  return isValid ? (message as unknown as Message | ClientRequest) : undefined
}

/** @returns `undefined` if it is no answer. */
export function parseResponse(datagram: Uint8Array): ClientReply | undefined {
  const message = tryDecode(datagram)
  return isReply(message) ? (message as ClientReply) : undefined
}
