/**
 * The caller's handle of a branch in another service: over HTTP, over RPC, or in this process.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  CancelledError,
  InvalidArgumentError,
  isRefusal,
  OutcomeUnknownError,
  outcomeOf,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import {
  requireBoolean,
  requireFunction,
  requireObject,
  requireOneOf,
  requireOptions,
} from '../../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../../core/options/option-names.ts'
import { rejectionOf } from '../../../core/primitives/remote-branch/failures.ts'
import { deriveGid } from '../../../core/primitives/remote-branch/ids.ts'
import { branchOperations } from '../../../core/primitives/remote-branch/require-remote.ts'
import type {
  BranchOperation,
  BranchRequest,
  BranchResponse,
  RemoteBranch,
} from '../../../core/primitives/remote-branch/types.ts'
import { upstreamName } from '../../../core/runtime/http/client.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import { untilAborted } from '../../../core/runtime/lifecycle/until-aborted.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { Fetch } from './fetch-sender.ts'
import {
  type HeaderValues,
  type HttpOptions,
  httpTransport,
  type Transport,
} from './http-transport.ts'
import { type BranchCall, fromBody, JsonText, toBody } from './wire.ts'

/** A URL for each operation. `run` and `prepare` are aliases of `action`. */
export type BranchUrls = {
  readonly [Operation in BranchOperation | 'run' | 'prepare']?: string | URL
}

type GivenHeaders = Readonly<Record<string, string | undefined>>

/** What a `headers` function knows of its request. */
type HeadersCall<Input> = Pick<BranchRequest<Input>, 'input' | 'id' | 'operation'>
type HeadersFunction<Input> = (call: HeadersCall<Input>) => GivenHeaders | Promise<GivenHeaders>

export interface RemoteBranchOptions<Input = unknown> {
  /** Sent with each request, and never stored. A function is called for each request, with its `input`, `id` and `operation`. */
  readonly headers?: GivenHeaders | HeadersFunction<Input> | undefined
  /**
   * Sends the requests of a target that has URLs. The `fetch` of an `upstream` balances them over its endpoints. If it throws
   * a Holdfast error that is `not-applied`, the request counts as never sent.
   */
  readonly fetch?: Fetch | undefined
  /**
   * Fails on a successful reply that is an HTML page, and reads a verdict also in a JSON string or an envelope. Turn it off
   * for a service whose results look like these. A top-level `dtm_result` and plain text are always read.
   * @defaultValue true
   */
  readonly inspectBody?: boolean | undefined
}

type Method<Input, Result> = (
  call: BranchCall<Input>,
  options: { timeoutMs: number; headers: HeaderValues; signal?: AbortSignal },
) => Promise<BranchResponse<Result>>

interface LocalBranch<Input, Result> {
  readonly name: string
  readonly rpc: Method<Input, Result>
}

const names = optionNames<RemoteBranchOptions>({ headers: true, fetch: true, inspectBody: true })
const operations = [...new Set(Object.values(branchOperations).flat())]

/**
 * Refers to a branch in another service, for the option `remote` of a step or `to` of a message. Over HTTP it speaks DTM's
 * participant protocol.
 *
 * @param target A URL, a URL for each operation, a method of an RPC client, or a `branch` of this process.
 * @example
 * const account = remoteBranch<number>('http://account/charge')
 */
export function remoteBranch<Input = unknown, Result = unknown>(
  target: string | URL | BranchUrls | Method<Input, Result> | LocalBranch<Input, Result>,
  options: RemoteBranchOptions<Input> = {},
): RemoteBranch<Input, Result> {
  requireOptions('options of remoteBranch()', options)
  requireKnownOptions('remoteBranch()', options, names)
  if (options.fetch !== undefined) requireFunction('fetch of remoteBranch()', options.fetch)
  requireBoolean('inspectBody of remoteBranch()', options.inspectBody ?? true)
  const { isAnonymous, urlOf, ...transport } = transportOf(target, options)
  if (options.fetch !== undefined && urlOf === undefined) {
    throw new InvalidArgumentError(
      'remoteBranch() got the option fetch; expected a URL as its target',
    )
  }
  const { headers = {} } = options
  const source = typeof headers === 'function' ? headers : toHeaders(headers)
  return {
    ...transport,
    // The coordinator of a join would call the URL without this `fetch`.
    ...(urlOf && options.fetch === undefined && { urlOf }),
    hashXaTarget(step, salt) {
      // The step's name stands for what cannot be compared: credentials, computed headers, a `fetch` or an RPC client.
      const isComputed = typeof source === 'function'
      const { authorization, ...others }: HeaderValues = isComputed ? {} : source
      const name = isAnonymous && !isComputed && authorization === undefined ? '' : step
      const upstream: string | undefined = Object(options.fetch)[upstreamName]
      const urls = branchOperations.xa.map((operation) =>
        (urlOf ?? transport.addressOf)('xa', operation),
      )
      return deriveGid(
        salt,
        upstream === undefined ? name : `${name}@${upstream}`,
        ...urls,
        ...Object.entries(others).sort().flat(),
      ).slice(0, 12)
    },
    async send(caller, request) {
      const { protocol, operation, gid, signal } = request
      const address = transport.addressOf(protocol, operation)
      if (signal?.aborted) {
        throw new CancelledError(`the request to ${address} was not sent`, { cause: signal.reason })
      }
      const given =
        typeof source === 'function'
          ? toHeaders(await computeHeaders(caller.runtime, address, source, request))
          : source
      const attributes = { 'holdfast.branch.address': address, 'holdfast.branch.gid': gid }
      return caller.observer.span(
        `branch ${operation}`,
        { kind: 'client', attributes },
        ({ traceparent, tracestate }) =>
          transport.send(
            caller,
            request,
            traceparent ? { ...given, traceparent, ...(tracestate && { tracestate }) } : given,
          ),
      ) as Promise<BranchResponse<Result>>
    },
  }
}

function transportOf(target: string | object, options: HttpOptions): Transport {
  if (typeof target === 'string' || target instanceof URL) {
    return httpTransport(
      operations.map((operation) => [operation, target]),
      options,
    )
  }
  if (typeof target === 'function')
    return rpcTransport(`rpc:${target.name}`, target as Method<unknown, unknown>)
  requireObject('target of remoteBranch()', target)
  if ('rpc' in target && 'fetch' in target) return localTransport(target as never)
  const urls = Object.entries(target).filter(([, url]) => url !== undefined)
  if (urls.length === 0 || urls.some(([, url]) => typeof url === 'function')) {
    throw new InvalidArgumentError(
      'remoteBranch() got no URL; expected one, or the method of an RPC client, as in remoteBranch(stock.reserve)',
    )
  }
  const transport = httpTransport(
    urls.map(([name, url]) => {
      const operation = name === 'run' || name === 'prepare' ? 'action' : name
      requireOneOf('an operation of remoteBranch()', operation, operations)
      return [operation, url]
    }),
    options,
  )
  // An entry that is `undefined` is more likely a missing setting than a decision.
  return { ...transport, omitsCompensation: !('compensate' in target) }
}

/** The input as it would arrive over HTTP. */
const sentInput = ({ input }: BranchCall): unknown => fromBody(toBody(input), true)

function rpcTransport(address: string, method: Method<unknown, unknown>): Transport {
  const callMethod: typeof method = async (call, options) => {
    try {
      return await method(call, options)
    } catch (cause) {
      const rejectedWith = rejectionOf(cause)
      if (rejectedWith !== undefined) {
        const message = `${address} rejected the call: ${errorMessage(cause)}`
        throw new UnavailableError(message, { cause, details: { rejectedWith } })
      }
      if (!isRefusal(cause)) throw cause
      // A branch responds with its refusal. A thrown one is an interceptor's, and says nothing about earlier attempts.
      const Failure = outcomeOf(cause) === 'unknown' ? OutcomeUnknownError : UnavailableError
      throw new Failure(`${address} rejected the call: ${cause.message}`, { cause })
    }
  }
  return {
    addressOf: () => address,
    reportsState: () => true,
    async send(_, { signal, ...call }, headers) {
      const timeoutMs = Math.min(Math.ceil(call.timeoutMs), 3_600_000)
      const input = sentInput(call)
      const response = await callMethod(
        { ...call, input },
        { timeoutMs, headers, ...(signal && { signal }) },
      )
      if (['done', 'refused', 'ongoing'].includes(response?.status)) return response
      throw new OutcomeUnknownError(
        `${address} did not respond as a branch; serve it with the rpc of a branch()`,
      )
    },
  }
}

/** As over a network, only a rejected request has a known outcome, and the callee continues after the caller has left. */
function localTransport({ name, rpc }: LocalBranch<unknown, unknown>): Transport {
  return {
    addressOf: () => `local:${name}`,
    reportsState: () => true,
    send(caller, { signal, ...call }, headers) {
      const { timeoutMs } = call
      const input = sentInput(call)
      const response = new Promise<BranchResponse>((resolve, reject) => {
        const timer = caller.runtime.timers.schedule(timeoutMs, () =>
          reject(new Error(`waited ${timeoutMs} ms`)),
        )
        rpc({ ...call, input }, { timeoutMs, headers })
          .finally(() => timer.cancel())
          .then(resolve, reject)
      })
      return untilAborted(response, signal).catch((cause: unknown) => {
        const rejectedWith = rejectionOf(cause)
        const message = `local:${name} failed: ${errorMessage(cause)}`
        throw rejectedWith === undefined
          ? new OutcomeUnknownError(message, { cause })
          : new UnavailableError(message, { cause, details: { rejectedWith } })
      })
    },
  }
}

/** Calls the user's function within the limits of the request, which has not been sent if this fails. */
function computeHeaders<Input>(
  runtime: Runtime,
  address: string,
  headers: HeadersFunction<Input>,
  { input, id, operation, signal, timeoutMs }: BranchRequest<Input>,
): Promise<GivenHeaders> {
  const subject = `the headers function for ${address}`
  return limitCall(runtime, { subject, signal, timeoutMs, outcome: 'not-applied' }, async () => {
    try {
      const parsed = input instanceof JsonText ? (fromBody(input.text) as Input) : input
      return await headers({ input: parsed, id, operation })
    } catch (cause) {
      throw new UnavailableError(`${subject} threw`, { cause })
    }
  })
}

/** Errors show no value. */
function toHeaders(given: GivenHeaders): HeaderValues {
  if (typeof given !== 'object' || given === null || Symbol.iterator in given) {
    throw new InvalidArgumentError(
      'the headers of a remote branch are invalid; expected a plain object',
    )
  }
  const headers: Record<string, string> = {}
  for (const [name, value] of Object.entries(given)) {
    if (value === undefined) continue
    if (!/^[\w!#$%&'*+.^`|~-]+$/.test(name))
      throw new InvalidArgumentError('a header of a remote branch has an invalid name')
    if (typeof value !== 'string' || /[^\t -~\x80-\xff]/.test(value)) {
      throw new InvalidArgumentError(
        `the header "${name}" of a remote branch is not one line of Latin-1 text`,
      )
    }
    headers[name.toLowerCase()] = value
  }
  return headers
}
