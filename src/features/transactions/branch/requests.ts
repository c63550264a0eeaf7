/**
 * The callee's side of the wire: it validates a request, and maps the outcome to DTM's status codes and Holdfast's headers.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  InvalidArgumentError,
  OutcomeUnknownError,
  SchemaMismatchError,
} from '../../../core/errors/errors.ts'
import type { SpanOptions } from '../../../core/observability/observer.ts'
import { requireObject, requireOneOf, shownValue } from '../../../core/options/arguments.ts'
import { branchOperations } from '../../../core/primitives/remote-branch/require-remote.ts'
import type {
  BranchProtocol,
  BranchResponse,
} from '../../../core/primitives/remote-branch/types.ts'
import { isUnsafeInteger, jsonTokens } from '../../../core/runtime/text/exact-json.ts'
import { problem, problemOf } from '../../services/http/problem.ts'
import { type EndpointRequest, type EndpointResponse, notApplied } from '../remote/endpoint.ts'
import {
  appliedHeader,
  askHeader,
  type BranchCall,
  databaseHeader,
  idHeader,
  inputHeader,
  parseHttpUrl,
  refusalHeader,
  stateHeader,
  timeoutHeader,
  versionHeader,
} from '../remote/wire.ts'

export type Serve = (
  call: BranchCall,
  trace?: SpanOptions,
  ownUrl?: string,
) => Promise<BranchResponse>

const dayMs = 86_400_000

export const isFirstPhase = ({ operation }: BranchCall): boolean =>
  operation === 'try' || operation === 'action'

/** No retry can help, so the caller gets a refusal. */
export const isRejectedInput = (call: BranchCall, error: unknown): boolean =>
  error instanceof SchemaMismatchError && isFirstPhase(call)

/** @throws {InvalidArgumentError} with `rejectedWith`, which tells a caller over RPC what the status does over HTTP. */
export function requireCall(call: BranchCall, protocols: readonly BranchProtocol[]): void {
  try {
    checkCall(call, protocols)
  } catch (error) {
    throw new InvalidArgumentError(errorMessage(error), { details: { rejectedWith: 400 } })
  }
}

function checkCall(call: BranchCall, protocols: readonly BranchProtocol[]): void {
  requireObject('the request', call)
  requireOneOf('trans_type', call.protocol, protocols)
  requireOneOf('op', call.operation, branchOperations[call.protocol])
  requireId('gid', call.gid)
  requireId('branch_id', call.branchId)
  if (!(call.timeoutMs > 0))
    throw new InvalidArgumentError(`${timeoutHeader} is not a positive number`)
  if (call.coordinatorUrl !== undefined) parseHttpUrl('dtm', call.coordinatorUrl)
}

/** DTM's ids are not hex, and have up to 128 characters. */
function requireId(name: string, id: unknown): void {
  if (typeof id === 'string' && /^[\w.:-]{1,128}$/.test(id)) return
  throw new InvalidArgumentError(
    `${name} is ${shownValue(id)}; expected 1 to 128 letters, digits, "_", ".", ":" or "-"`,
  )
}

/** @throws {InvalidArgumentError} digits are gone, so the handler might act on another id. */
function requireExactIntegers(subject: string, body: unknown): void {
  const text = JSON.stringify(body) ?? ''
  if (!/\d{16}/.test(text) || !jsonTokens(text).some(isUnsafeInteger)) return
  throw new InvalidArgumentError(
    `the input of ${subject} has an integer beyond 2^53, which the body parser has rounded; mount the branch before that parser, or send a string`,
  )
}

function toHttp(response: BranchResponse): EndpointResponse {
  const known = { [versionHeader]: '1' }
  if (response.status === 'done') {
    const { result, databaseId } = response
    const headers = { ...known, ...(databaseId && { [databaseHeader]: databaseId }) }
    return { status: 200, headers, body: result }
  }
  if (response.status === 'ongoing') {
    const headers = { ...known, ...(response.state && { [stateHeader]: response.state }) }
    return { status: 425, headers, body: { dtm_result: 'ONGOING' } }
  }
  const { reason: message, details, isFinal, isInDoubt } = response
  const headers = {
    ...known,
    ...(isFinal && { [refusalHeader]: 'final' }),
    ...(isInDoubt && { [refusalHeader]: 'in-doubt' }),
  }
  return { status: 409, headers, body: { dtm_result: 'FAILURE', message, details } }
}

export async function serveHttp(
  subject: string,
  serve: Serve,
  { query, body, isPreparsed, header }: EndpointRequest,
): Promise<EndpointResponse> {
  function parameter(name: string): string | undefined {
    const [value, other] = new Set(query.getAll(name))
    if (other !== undefined)
      throw new InvalidArgumentError(`the parameter ${name} has several values`)
    return value || undefined
  }
  const id = header(idHeader)
  const call = {
    protocol: parameter('trans_type'),
    operation: parameter('op'),
    gid: parameter('gid'),
    branchId: parameter('branch_id'),
    // Unlike `decodeURIComponent`, this never throws.
    id: new URLSearchParams(`id=${id ?? ''}`).get('id')?.slice(0, 400),
    input: body,
    coordinatorUrl: parameter('dtm'),
    isApplied: header(appliedHeader) === 'true',
    databaseId: header(databaseHeader),
    asksState: header(askHeader) === 'state',
    timeoutMs: Number(header(timeoutHeader) ?? dayMs),
  } as BranchCall
  const trace = {
    kind: 'server',
    parent: header('traceparent'),
    tracestate: header('tracestate'),
  } as const
  // Holdfast's coordinator knows each branch that Holdfast calls.
  const ownUrl = id === undefined && call.coordinatorUrl ? parameter('phase2_url') : undefined
  const isForeign = id === undefined || header(inputHeader) === 'foreign'
  try {
    if (isPreparsed && isForeign && isFirstPhase(call)) requireExactIntegers(subject, body)
    return toHttp(await serve(call, trace, ownUrl))
  } catch (error) {
    if (error instanceof OutcomeUnknownError)
      return problem(
        500,
        'internal',
        'unknown',
        'the branch failed; its service has logged the cause',
      )
    const response = problemOf(error)
    if (response.status !== 400) return response
    const verdict = isRejectedInput(call, error) && { dtm_result: 'FAILURE' }
    const { headers } = notApplied(response)
    return {
      status: 400,
      headers: { ...headers, [versionHeader]: '1' },
      body: { ...response.body, ...verdict },
    }
  }
}
