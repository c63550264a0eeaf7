/**
 * The caller's side of DTM's participant protocol over HTTP.
 */
import { InvalidArgumentError, OutcomeUnknownError } from '../../errors.ts'
import { checkJson } from '../../ports/values/serializer.ts'
import type {
  BranchCaller,
  BranchOperation,
  BranchProtocol,
  BranchRequest,
  BranchResponse,
  RemoteBranch,
} from '../../primitives/remote-branch/types.ts'
import type { HttpClientResponse, HttpRequest } from '../../runtime/network.ts'
import { type Fetch, sendByFetch } from './fetch-sender.ts'
import { bodyBytesMax, fromBody, idHeader, parseHttpUrl, timeoutHeader, toBody } from './wire.ts'

export type HeaderValues = Readonly<Record<string, string>>

export interface Transport extends Omit<RemoteBranch, 'send'> {
  /** It has URLs, none has credentials, and no `fetch` can send them elsewhere. */
  readonly isAnonymous?: boolean
  send(caller: BranchCaller, request: BranchRequest, headers: HeaderValues): Promise<BranchResponse>
}

const decoder = new TextDecoder()
const problemType = 'application/problem+json'
/** The default parser of Express and NestJS responds 400 to JSON that is no object or array, but skips this type. */
const scalarType = 'application/vnd.holdfast+json'
/** For a body that is almost JSON: Python writes `NaN`, and PHP prints its warnings first. */
const verdictPattern = /"dtm_result"\s*:\s*"(FAILURE|ONGOING)"/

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
  send?: Fetch,
): Transport {
  const targets = new Map(urls.map(([operation, url]) => [operation, toTarget(operation, url)]))
  function targetOf(protocol: BranchProtocol, operation: BranchOperation) {
    const target = targets.get(operation)
    if (target !== undefined) return target
    throw new InvalidArgumentError(
      `the remote branch has no URL for "${operation}", which ${protocol} needs`,
    )
  }
  return {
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
      if (operation === 'try' || operation === 'action')
        checkJson(caller, `the input of ${target.address}`, request.input, body)
      const { network, timers } = caller.runtime
      const exchange = (sent: HttpRequest) =>
        send === undefined ? network.request(sent) : sendByFetch(send, timers, sent)
      const post = (type: string) =>
        exchange({
          method: 'POST',
          url,
          address: target.hostname,
          headers: {
            'accept-encoding': 'identity',
            [idHeader]: encode(request.id.slice(0, 400)),
            [timeoutHeader]: String(Math.ceil(timeoutMs)),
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
      const isRetyped = isScalar && target.rejectsScalars
      let response = await post(isRetyped ? scalarType : 'application/json')
      if (isRetyped) target.rejectsScalars = isUnderstood(response)
      else if (isScalar && response.status === 400 && !isUnderstood(response)) {
        // If this fails too, the first response is reported.
        const second = await post(scalarType).catch(() => response)
        target.rejectsScalars = isUnderstood(second)
        if (target.rejectsScalars) response = second
      }
      return readResponse(target.address, response, () => [
        coordinatorUrl ?? '',
        ...target.secrets,
        ...Object.values(given).flatMap((value) => [value, ...value.split(' ')]),
      ])
    },
  }
}

/** `encodeURIComponent` throws on a lone surrogate. */
const encode = (text: string): string => encodeURIComponent(text.replace(/\p{Cs}/gu, '\ufffd'))

const isUnderstood = ({ status, headers }: HttpClientResponse): boolean =>
  [200, 409, 425].includes(status) || headers['content-type']?.startsWith(problemType) === true

/** @param secrets removed from a message, because a callee may quote its request. */
export function readResponse(
  address: string,
  { status, headers, body }: HttpClientResponse,
  secrets: () => readonly string[],
): BranchResponse {
  const failure = (detail: string) =>
    new OutcomeUnknownError(`${address} responded with HTTP ${status}${detail}`, {
      details: { status },
    })
  if (body !== undefined && body.length > bodyBytesMax)
    throw failure(` and more than ${bodyBytesMax} bytes`)
  const text = decoder.decode(body)
  let result: unknown
  let plainText: string | undefined
  try {
    result = fromBody(text) ?? undefined
  } catch {
    plainText = text.trim()
  }
  const fields = (result ?? {}) as Readonly<Record<string, unknown>>
  const verdict = verdictPattern.exec(plainText ?? '')?.[1] ?? plainText ?? fields.dtm_result
  if (status === 425 || verdict === 'ONGOING') return { status: 'ongoing' }
  const isRefused = status === 409 || verdict === 'FAILURE'
  if (status === 200 && !isRefused) {
    if (plainText && (headers['content-encoding'] ?? 'identity') !== 'identity')
      throw failure(' and a compressed body; expected it to follow accept-encoding')
    return { status: 'done', result }
  }
  const candidates = [
    fields.detail,
    fields.reason,
    fields.message,
    fields.error,
    result,
    isRefused && plainText,
  ]
  const message = secrets()
    .filter((secret) => secret.length >= 4)
    .reduce(
      (rest, secret) => rest.replaceAll(secret, '***').replaceAll(encode(secret), '***'),
      candidates.find((one) => typeof one === 'string') ?? '',
    )
    .slice(0, 300)
    .replace(/[\p{Cc}\p{Cs}]/gu, ' ')
  if (isRefused) return { status: 'refused', reason: message || `${address} refused` }
  throw failure(message && `: ${message}`)
}
