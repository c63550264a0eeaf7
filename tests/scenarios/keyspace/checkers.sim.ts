/**
 * The calls on a keyspace, translated for the checkers of `verification`. Every written value is unique.
 */
import type { CallResult } from '../../../src/core/protocols/keyspace/types.ts'
import { checkCausal } from '../../../src/testing/verification/checks/causal.ts'
import { checkSession } from '../../../src/testing/verification/checks/session.ts'
import type { Operation, Value } from '../../../src/testing/verification/history.ts'
import { checkLinearizability } from '../../../src/testing/verification/linearizability/checker.ts'
import {
  type CasRegisterInput,
  casRegister,
} from '../../../src/testing/verification/models/register.ts'

export interface RecordedCall {
  readonly process: string
  readonly key: string
  /** Absent: a read. */
  readonly value?: string | null | undefined
  readonly expected?: string | null | undefined
  readonly calledAt: number
  returnedAt: number
  status: CallResult['status']
  read: string | null
}

const register = casRegister()

/** A refused write is left out, so a read of its value is a violation. */
const counts = ({ status, value }: RecordedCall): boolean =>
  status === 'ok' || status === 'conflict' || (status === 'unknown' && value !== undefined)

function inputOf({ value, expected }: RecordedCall): CasRegisterInput {
  if (value === undefined) return { type: 'read' }
  return expected === undefined
    ? { type: 'write', value }
    : { type: 'cas', from: expected, to: value }
}

function operationOf(call: RecordedCall): Operation<CasRegisterInput, Value> {
  const { process, calledAt, returnedAt, status } = call
  const input = inputOf(call)
  if (status === 'unknown') return { process, input, calledAt, returnedAt: Infinity }
  const output = input.type === 'read' ? call.read : status === 'ok'
  return { process, input, calledAt, returnedAt, output }
}

export function linearizabilityViolation(calls: readonly RecordedCall[]): string | undefined {
  for (const key of new Set(calls.map((call) => call.key))) {
    const history = calls.filter((call) => call.key === key && counts(call)).map(operationOf)
    if (checkLinearizability(history, register).verdict !== 'ok')
      return `${key} is not linearizable`
  }
  return undefined
}

/** A write with an unknown outcome is no cause of what its process does next. */
export function causalViolation(calls: readonly RecordedCall[]): string | undefined {
  const steps = calls.filter(counts).map(({ process, key, value, read, status }, index) => ({
    process: status === 'unknown' ? index : process,
    type: value === undefined ? ('read' as const) : ('write' as const),
    key,
    value: value ?? read,
  }))
  return checkCausal(steps).findings[0]?.words
}

export function sessionViolation(
  calls: readonly RecordedCall[],
  ranks: ReadonlyMap<string | null, number>,
): string | undefined {
  const steps = calls
    .filter(({ status }) => status === 'ok')
    .map(({ process, key, value, read }) => ({
      process,
      type: value === undefined ? ('read' as const) : ('write' as const),
      key,
      version: ranks.get(value ?? read) ?? 0,
    }))
  return checkSession(steps).findings[0]?.words
}

/** Makes a call of the public API, and adds it to `calls`. @param moment grows with each use. */
export async function recordCall(
  calls: RecordedCall[],
  moment: () => number,
  request: Pick<RecordedCall, 'process' | 'key' | 'value'>,
  make: () => Promise<unknown>,
): Promise<RecordedCall> {
  const open = { calledAt: moment(), returnedAt: Infinity, status: 'unknown', read: null } as const
  const call: RecordedCall = { ...request, ...open }
  calls.push(call)
  try {
    call.read = ((await make()) as string | undefined) ?? null
    call.status = 'ok'
  } catch (error) {
    const { outcome } = error as { outcome?: string }
    if (outcome === 'not-applied') call.status = 'unavailable'
    else if (outcome !== 'unknown') throw error
  }
  call.returnedAt = moment()
  return call
}
