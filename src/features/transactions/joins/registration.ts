/**
 * DTM's `registerBranch`. A registration is a conditional write on the transaction's record, like the decision. So either
 * the decision conflicts and its owner reads the branch, or the registration conflicts and is refused.
 */

import { errorFields, errorMessage } from '../../../core/errors/describe-error.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { DecisionDocument } from '../../../core/primitives/decision/decision-document.ts'
import { updateDecision } from '../../../core/primitives/decision/update-decision.ts'
import { deriveGid, toBranchId } from '../../../core/primitives/remote-branch/ids.ts'
import { toHex } from '../../../core/runtime/bytes.ts'
import type { RoundPlan } from '../coordinator/round.ts'
import {
  type BranchState,
  branchBytes,
  type CommitState,
  commitKey,
  joinsRequestId,
  registrationsOf,
} from '../coordinator/state.ts'
import { type HttpEndpoint, httpEndpoint } from '../remote/endpoint.ts'
import { fromBody, parseHttpUrl } from '../remote/wire.ts'
import type { Joins } from './join-options.ts'

/** All registrations of one transaction. */
const joinedBytesMax = 131_072
const urlLengthMax = 2_048
const pathPattern = /\/([0-9a-f]{32})((?:[0-9a-f]{2}){1,600})\/registerBranch$/

/** The id is hex-encoded, because SDKs and proxies rewrite other characters. */
export const toCoordinatorUrl = ({ url }: Joins, secret: string, id: string): string =>
  url + secret + toHex(id)

class Rejection extends Error {
  readonly status: number
  constructor(status: number, message: string) {
    super(message)
    this.status = status
  }
}

const notFound = (): Rejection =>
  new Rejection(
    404,
    'no such transaction; post to {dtm}/registerBranch with the dtm and gid of the call',
  )

/** @param planOf returns the definition of a version, or another one if this process lacks it. */
export function registrationEndpoint(
  node: HoldfastNode,
  name: string,
  planOf: (version: number) => RoundPlan,
): HttpEndpoint {
  async function register(path: string, body: unknown): Promise<void> {
    const [, secret, hex = ''] = pathPattern.exec(path) ?? []
    const id = Buffer.from(hex, 'hex').toString()
    if (secret === undefined || id.length > 200 || id.includes('\0')) throw notFound()
    const fields: Record<string, unknown> = Object(body)
    if (typeof fields.gid !== 'string')
      throw new Rejection(400, 'expected a JSON object with a gid')
    const context = { runtime: node.runtime, records: await node.port('records') }
    await updateDecision(context, commitKey(name, id), (document) => {
      const state = document?.state as CommitState | null | undefined
      // Comparing digests keeps the timing independent of the secret.
      if (!document || !state?.secret || deriveGid(state.secret) !== deriveGid(secret))
        throw notFound()
      if (fields.gid !== state.gid) throw notFound()
      return withBranch(document, state, toBranch(planOf(state.version), state, fields))
    })
  }
  return httpEndpoint(async ({ path, body }) => {
    try {
      await register(path, body)
      return { status: 200, body: { dtm_result: 'SUCCESS' } }
    } catch (error) {
      const fields = error instanceof Rejection ? { error: error.message } : errorFields(error)
      node.observer.event('branchNotRegistered', { name, ...fields })
      if (!(error instanceof Rejection)) throw error
      return { status: error.status, body: { dtm_result: 'FAILURE', message: error.message } }
    }
  })
}

/** Validates the fields of a registration. The branch starts in doubt, because its first phase may run at any time after this. */
function toBranch(
  { joins, steps }: RoundPlan,
  state: CommitState,
  fields: Record<string, unknown>,
): BranchState {
  const { branch_id: name, trans_type: protocol, data = '' } = fields
  const expected = state.way === 'TCC' ? 'tcc' : 'xa'
  if (joins === undefined) throw new Rejection(403, 'the transaction has no option joins')
  if (protocol !== expected) throw new Rejection(400, `expected the trans_type "${expected}"`)
  if (typeof name !== 'string' || !/^\d{1,32}$/.test(name))
    throw new Rejection(400, 'expected a branch_id of 1 to 32 digits, as a string')
  if (!isJsonText(data)) throw new Rejection(400, 'expected data to be a string of JSON')
  const branch = { name, status: 'prepared', attempts: 0, doubt: true } as const
  // An XA callee of DTM registers the branch that was called. It gets the decision through its step.
  const own = state.steps.find(
    (step, index) => !step.isList && toBranchId(step.parent ?? index, step.item) === name,
  )
  const remote = own && steps[own.parent ?? state.steps.indexOf(own)]?.remote
  const isStepItself =
    protocol === 'xa' && remote && fields.url === remote.addressOf('xa', 'commit')
  if (own && isStepItself) return { ...branch, name: own.name }
  const urlOf = (field: string) => toAllowedUrl(joins, field, fields[field])
  const urls =
    protocol === 'tcc'
      ? { confirm: urlOf('confirm'), cancel: urlOf('cancel') }
      : { commit: urlOf('url'), rollback: urlOf('url') }
  const callee = orBadRequest(() => joins.remoteOf(urls))
  const address = callee.addressOf(expected, protocol === 'tcc' ? 'confirm' : 'commit')
  const joined = { ...branch, address, joined: { urls, data } }
  // A `branch` registers again to report that the first phase was rejected.
  const wasRejected = /^4\d\d$/.test(String(fields.rejected_with))
  return wasRejected ? { ...joined, rejectedWith: Number(fields.rejected_with) } : joined
}

function toAllowedUrl(joins: Joins, field: string, value: unknown): string {
  const url = orBadRequest(() => parseHttpUrl(field, value))
  if (url.href.length > urlLengthMax)
    throw new Rejection(400, `${field} is longer than ${urlLengthMax} characters`)
  if (joins.allows(url)) return url.href
  throw new Rejection(
    403,
    `${field} (${url.origin}${url.pathname}) is not permitted by joins.allow`,
  )
}

/**
 * Adds the branch to the one request of the record that lists all registrations.
 * @returns `undefined` for an exact repeat, which needs no write.
 */
function withBranch(
  document: DecisionDocument,
  state: CommitState,
  branch: BranchState,
): DecisionDocument | undefined {
  if (document.status !== 'open' || state.arbiter !== undefined || state.isVoteOver)
    throw new Rejection(409, 'the transaction is already decided')
  const before = registrationsOf(document.requests)
  const existing = before.find(({ name }) => name === branch.name)
  if (JSON.stringify(existing) === JSON.stringify(branch)) return undefined
  if (existing && JSON.stringify(existing.joined) !== JSON.stringify(branch.joined))
    throw new Rejection(409, `branch ${branch.name} is registered with other URLs or data`)
  const branches = [...before.filter((other) => other !== existing), branch]
  if (branchBytes(branches) > joinedBytesMax)
    throw new Rejection(413, `the registered branches would exceed ${joinedBytesMax} bytes`)
  const others = document.requests.filter(({ id }) => id !== joinsRequestId)
  return { ...document, requests: [...others, { id: joinsRequestId, body: { branches } }] }
}

function isJsonText(data: unknown): data is string {
  try {
    fromBody(data as string)
    return typeof data === 'string'
  } catch {
    return false
  }
}

function orBadRequest<Value>(parse: () => Value): Value {
  try {
    return parse()
  } catch (error) {
    throw new Rejection(400, errorMessage(error))
  }
}
