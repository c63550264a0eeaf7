/**
 * Converts the records of release 0.1. Sagas and idempotency keys changed their form; all other records stay as they are.
 */
import { sha256Hex } from '../../../core/runtime/sha256.ts'

export interface ConvertedRecord {
  readonly space: string
  readonly key: string
  readonly value: string
  /** `false`: it is never due. */
  readonly keepsDue: boolean
  /** A second name for a record. It yields to a record that has this key itself. */
  readonly isAlias?: true
}

/** The spaces whose records `convertedRecords` changes. */
export const convertedSpaces: readonly string[] = ['saga', 'idempotency']

/** A decision as 0.1 stored it. */
interface Decision<State, Outcome> {
  readonly status: 'open' | 'decided'
  readonly epoch: string
  readonly stamp: string
  readonly owner?: string
  readonly requests?: readonly unknown[]
  readonly state?: State
  readonly outcome?: Outcome
}

interface SagaState {
  readonly input?: unknown
}

interface SagaEnd {
  readonly outcome: unknown
  readonly endedAtMs: number
  readonly state?: SagaState
}

interface KeyState {
  readonly operation: string
  readonly fingerprint: string
  readonly recoveryPoint?: unknown
  readonly answer?: unknown
}

/** What a record of 0.1 becomes. One that cannot be read keeps its value, and its reader reports it as damaged. */
export function convertedRecords(
  space: string,
  key: string,
  value: string,
): readonly ConvertedRecord[] {
  if (space === 'saga') {
    const decision = decisionOf<SagaState, SagaEnd>(value)
    if (decision !== undefined) return sagaRecords(`saga/${key}`, decision)
    return [{ space: 'decision', key: `saga/${key}`, value, keepsDue: true }]
  }
  const decision = space === 'idempotency' ? decisionOf<KeyState, KeyState>(value) : undefined
  return decision === undefined
    ? [{ space, key, value, keepsDue: true }]
    : keyRecords(key, decision)
}

/** Counters had a table of their own in 0.1. They become records of this space, with their sum as decimal text. */
export const counterSpace = 'counters-0.1'

export function counterKey(space: string, key: string): string {
  return `${space.length}:${space}/${key}`
}

function decisionOf<State, Outcome>(value: string): Decision<State, Outcome> | undefined {
  try {
    const decision = JSON.parse(value)
    const content = decision.status === 'open' ? decision.state : decision.outcome
    return decision.format === 1 && typeof content === 'object' && content ? decision : undefined
  } catch {
    return undefined
  }
}

/** Format 2 keeps a longer input in a record of its own. */
const inlineLengthMax = 4_096

function sagaRecords(key: string, decision: Decision<SagaState, SagaEnd>): ConvertedRecord[] {
  const { stamp, owner, requests, outcome: end } = decision
  const last = decision.state ?? end?.state
  const input = JSON.stringify(last?.input ?? null)
  const isLong = input.length > inlineLengthMax
  const state = isLong ? { ...last, input: undefined, inputLength: input.length } : (last ?? null)
  const rest =
    end === undefined
      ? { status: 'open', owner, requests }
      : {
          status: 'settled',
          requests: [],
          outcome: { outcome: end.outcome, endedAtMs: end.endedAtMs },
        }
  const value = JSON.stringify({ format: 2, epoch: Number(decision.epoch), stamp, ...rest, state })
  const saga = { space: 'decision', key, value, keepsDue: true }
  return isLong ? [saga, { space: 'saga-input', key, value: input, keepsDue: false }] : [saga]
}

/**
 * The key keeps its name for programs of 0.1. A key without a tenant is also stored where a ported program looks for it:
 * `idempotency(node, operation).run(key, fingerprint, work)`.
 */
function keyRecords(key: string, decision: Decision<KeyState, KeyState>): ConvertedRecord[] {
  const content = (decision.state ?? decision.outcome) as KeyState
  const { operation, fingerprint, recoveryPoint: saved, answer: result } = content
  const owner = decision.owner === undefined ? undefined : decision.stamp
  const record = (request: string) => ({
    space: 'idempotency',
    value: JSON.stringify({
      v: 1,
      request,
      attempts: Number(decision.epoch),
      owner,
      saved,
      answer: result,
    }),
    keepsDue: owner !== undefined,
  })
  const own = { ...record(JSON.stringify([operation, fingerprint])), key }
  if (!key.startsWith('0:/')) return [own]
  const hash = sha256Hex(JSON.stringify(fingerprint))
  const ported = `${operation.length}:${operation}/${key.slice('0:/'.length)}`
  return [own, { ...record(hash), key: ported, isAlias: true }]
}
