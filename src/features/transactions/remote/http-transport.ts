/**
 * The caller's side of DTM's participant protocol over HTTP.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type {
  BranchCaller,
  BranchOperation,
  BranchProtocol,
  BranchRequest,
  BranchResponse,
  RemoteBranch,
} from '../../../core/primitives/remote-branch/types.ts'
import type { HttpClientResponse, HttpRequest } from '../../../core/runtime/network.ts'
import { type Fetch, sendByFetch } from './fetch-sender.ts'
import { readReply } from './reply.ts'
import {
  appliedHeader,
  askHeader,
  bodyBytesMax,
  databaseHeader,
  encodeParameter as encode,
  idHeader,
  inputHeader,
  JsonText,
  parseHttpUrl,
  timeoutHeader,
  toBody,
  versionHeader,
} from './wire.ts'

export type HeaderValues = Readonly<Record<string, string>>

export interface Transport extends Omit<RemoteBranch, 'send'> {
  /** It has URLs, none has credentials, and no `fetch` can send them elsewhere. */
  readonly isAnonymous?: boolean
  send(caller: BranchCaller, request: BranchRequest, headers: HeaderValues): Promise<BranchResponse>
}

export interface HttpOptions {
  readonly fetch?: Fetch | undefined
  readonly inspectBody?: boolean | undefined
}

const problemType = 'application/problem+json'
/** The default parser of Express and NestJS responds 400 to JSON that is no object or array, but skips this type. */
const scalarType = 'application/vnd.holdfast+json'

function toTarget(operation: string, value: unknown) {
  const url = parseHttpUrl(`the target of "${operation}" of a remote branch`, value)
  const { href, hostname, search, searchParams } = url
  for (const name of ['gid', 'branch_id', 'op', 'trans_type', 'dtm']) {
    if (!searchParams.has(name)) continue
    throw new InvalidArgumentError(
      `the URL of a remote branch has the reserved parameter "${name}"`,
    )
  }
  return {
    hostname,
    search,
    address: url.origin + url.pathname,
    prefix: href + (href.includes('?') ? '&' : '?'),
    secrets: [search, url.password, ...searchParams.values()],
    isAnonymous: url.username === '' && url.password === '',
    rejectsScalars: false,
  }
}

export function httpTransport(
  urls: readonly (readonly [string, unknown])[],
  { fetch: send, inspectBody = true }: HttpOptions,
): Transport {
  const targets = new Map(urls.map(([operation, url]) => [operation, toTarget(operation, url)]))
  function targetOf(protocol: BranchProtocol, operation: BranchOperation) {
    const target = targets.get(operation)
    if (target !== undefined) return target
    throw new InvalidArgumentError(
      `the remote branch has no URL for "${operation}", which ${protocol} needs`,
    )
  }
  let reportsState: boolean | undefined
  return {
    reportsState: () => reportsState,
    isAnonymous:
      send === undefined && [...targets.values()].every(({ isAnonymous }) => isAnonymous),
    addressOf: (protocol, operation) => targetOf(protocol, operation).address,
    urlOf(protocol, operation) {
      const { address, search } = targetOf(protocol, operation)
      return address + search
    },
    async send(caller, request, given) {
      const { protocol, operation, gid, branchId, coordinatorUrl, timeoutMs, signal } = request
      const target = targetOf(protocol, operation)
      let url = `${target.prefix}gid=${encode(gid)}&branch_id=${encode(branchId)}&op=${operation}&trans_type=${protocol}`
      if (coordinatorUrl !== undefined) url += `&dtm=${encode(coordinatorUrl)}`
      if (protocol === 'xa' && operation === 'action') {
        url += `&phase2_url=${encode(targetOf(protocol, 'commit').address)}`
      }
      const body = toBody(request.input)
      const { network, timers } = caller.runtime
      const exchange = (sent: HttpRequest) =>
        send === undefined ? network.request(sent) : sendByFetch(send, timers, sent)
      const post = (type: string) =>
        exchange({
          method: 'POST',
          url,
          address: target.hostname,
          headers: {
            ...protocolHeaders(request),
            ...(body !== '' && { 'content-type': type }),
            ...given,
          },
          body,
          answerBytesMax: bodyBytesMax,
          keepAlive: true,
          timeoutMs,
          ...(signal && { signal }),
        })
      const isScalar = /^[^[{]/.test(body)
      const response = await (isScalar ? postScalar(target, post) : post('application/json'))
      const reply = readReply(response, {
        address: target.address,
        isMessage: protocol === 'msg',
        inspectsBody: inspectBody,
        wallMs: caller.runtime.clock.wallMs(),
        secrets: () => [
          coordinatorUrl ?? '',
          ...target.secrets,
          ...Object.values(given).flatMap((value) => [value, ...value.split(' ')]),
        ],
      })
      if (reply instanceof Error) throw reply
      // A proxy may respond in place of a `branch`.
      reportsState ||= response.headers[versionHeader] !== undefined
      return reply
    },
  }
}

const protocolHeaders = (request: BranchRequest): HeaderValues => ({
  'accept-encoding': 'identity',
  [idHeader]: encode(request.id.slice(0, 400)),
  [timeoutHeader]: String(Math.ceil(request.timeoutMs)),
  ...(request.input instanceof JsonText && { [inputHeader]: 'foreign' }),
  ...(request.isApplied && { [appliedHeader]: 'true' }),
  ...(request.databaseId && { [databaseHeader]: request.databaseId }),
  ...(request.asksState && { [askHeader]: 'state' }),
})

/** Falls back to `scalarType` if the callee's parser rejects the body, and remembers that for as long as it works. */
async function postScalar(
  target: { rejectsScalars: boolean },
  post: (type: string) => Promise<HttpClientResponse>,
): Promise<HttpClientResponse> {
  if (target.rejectsScalars) {
    const response = await post(scalarType)
    target.rejectsScalars = isUnderstood(response)
    return response
  }
  const first = await post('application/json')
  if (first.status !== 400 || isUnderstood(first)) return first
  // If this fails too, the first response is reported.
  const second = await post(scalarType).catch(() => first)
  target.rejectsScalars = isUnderstood(second)
  return target.rejectsScalars ? second : first
}

const isUnderstood = ({ status, headers }: HttpClientResponse): boolean =>
  [200, 201, 202, 204, 409, 425].includes(status) ||
  headers['content-type']?.startsWith(problemType) === true
