/**
 * The RPC client and server of 0.1 on the current ones.
 */

import { DeadlineExceededError, isRefusal } from '../../errors.ts'
import { requireInteger, requireText } from '../../ports/arguments.ts'
import { anySignal } from '../../runtime/lifecycle/shared-signal.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import * as clients from '../../services/rpc/client.ts'
import { selfName } from '../../services/rpc/connection.ts'
import type { Headers } from '../../services/rpc/request.ts'
import type { RpcCall as CurrentCall } from '../../services/rpc/server/server-call.ts'
import * as servers from '../../services/rpc/server.ts'
import type * as services from '../../services/rpc/service.ts'
import type { Procedures, Service } from '../../services/rpc/service.ts'
import { currentObserver, type Observer } from '../observer.ts'
import { rethrowRemote, sendable } from './rpc-errors.ts'

/** Without a schema, input and output were `unknown` in 0.1; now they are `void`. */
// biome-ignore lint/suspicious/noConfusingVoidType: the default of `procedure()`
type Untyped<Value> = [Value, void] extends [void, Value]
  ? 0 extends 1 & Value
    ? Value
    : unknown
  : Value
export type InputOf<P> = Untyped<services.InputOf<P>>
export type OutputOf<P> = Untyped<services.OutputOf<P>>

/** @deprecated Use `CallOptions` of `holdfast/services`. */
export interface CallOptions {
  /** For all attempts together. Default: that of the client. */
  readonly timeoutMs?: number
  readonly signal?: AbortSignal
  readonly headers?: Headers
  /** A server that remembers calls runs those with one id once. 1 to 80 characters. */
  readonly callId?: string
  /** The call that is being served: its deadline and its cancellation are passed on. */
  readonly parent?: Pick<RpcCall, 'signal' | 'remainingMs'>
}

/** @deprecated Use `Call` of `holdfast/services`. */
export interface RpcCall {
  /** Aborts when the caller cancels, or its deadline passes. */
  readonly signal: AbortSignal
  remainingMs(): number
  readonly headers: Headers
  /** What the caller calls itself. It is not authenticated. */
  readonly caller: string
  readonly callId: string
  readonly attempt: number
}

/** @deprecated Use `Client` of `holdfast/services`. */
export type RpcClient<P extends Procedures> = {
  readonly [Name in keyof P]: (
    input: InputOf<P[Name]>,
    options?: CallOptions,
  ) => Promise<OutputOf<P[Name]>>
} & {
  close(): void
  [Symbol.asyncDispose](): Promise<void>
}

/** @deprecated Use `Handlers` of `holdfast/services`. */
export type Handlers<P extends Procedures> = {
  readonly [Name in keyof P]: (
    input: InputOf<P[Name]>,
    call: RpcCall,
  ) => OutputOf<P[Name]> | Promise<OutputOf<P[Name]>>
}

/** @deprecated Use `ClientOptions` of `holdfast/services`. */
export interface RpcClientOptions extends Omit<clients.RpcClientOptions, 'observer'> {
  readonly observer?: Observer
}

/** @deprecated Use `ServeOptions` of `holdfast/services`. */
export interface RpcServerOptions extends Omit<servers.RpcServerOptions, 'observer'> {
  readonly observer?: Observer
}

/** @deprecated Use `serve(node, service, handlers)`. */
export interface RpcServer extends Omit<servers.RpcServer, 'serve'> {
  serve<P extends Procedures>(service: Service<P>, handlers: Handlers<P>): void
}

/** The current protocol names a caller only by its certificate. */
const callerHeader = 'holdfast-caller'

/** @deprecated Use `client(node, service, options)` of `holdfast/services`. */
export function rpcClient<P extends Procedures>(
  runtime: Runtime,
  service: Service<P>,
  options: RpcClientOptions,
): RpcClient<P> {
  const observer = currentObserver(options.observer)
  const client = clients.rpcClient<Procedures>(runtime, service, { ...options, observer })
  const caller = selfName(runtime)

  function optionsOf(given: CallOptions): clients.CallOptions {
    const { timeoutMs = options.timeoutMs, callId, parent, headers } = given
    requireInteger('timeoutMs', timeoutMs, 1, 3_600_000)
    if (callId !== undefined) requireText('callId', callId, 80)
    const leftMs = Math.min(timeoutMs, Math.floor(parent?.remainingMs() ?? timeoutMs))
    if (leftMs <= 0)
      throw new DeadlineExceededError('not-applied', 'the deadline of the parent call has passed')
    const signal =
      given.signal && parent
        ? anySignal([given.signal, parent.signal])
        : (given.signal ?? parent?.signal)
    return {
      timeoutMs: leftMs,
      headers: { ...headers, [callerHeader]: caller },
      ...(signal && { signal }),
      ...(callId !== undefined && { id: callId }),
    }
  }

  const methods = Object.keys(service.procedures).map((name) => [
    name,
    async (input: unknown, given: CallOptions = {}) =>
      client[name]?.(input, optionsOf(given)).catch(rethrowRemote),
  ])
  return { ...client, ...Object.fromEntries(methods) }
}

/** @deprecated Use `serve(node, service, handlers)` of `holdfast/services`. */
export async function rpcServer(runtime: Runtime, options: RpcServerOptions): Promise<RpcServer> {
  const observer = currentObserver(options.observer)
  const server = await servers.rpcServer(runtime, { ...options, observer })
  return {
    ...server,
    serve(service, handlers) {
      const adapted = Object.keys(service.procedures).map((procedure) => {
        const handle = handlers[procedure] as Handlers<Procedures>[string] | undefined
        if (typeof handle !== 'function') return [procedure, handle]
        const run = async (input: unknown, call: CurrentCall): Promise<unknown> => {
          try {
            return await handle(input, callOf(call))
          } catch (error) {
            const sent = sendable(error)
            // The current server does not report a refusal as a failure.
            if (isRefusal(sent))
              observer.event('rpcProcedureFailed', {
                service: service.name,
                procedure,
                message: sent.message,
              })
            throw sent
          }
        }
        return [procedure, run]
      })
      server.serve(service, Object.fromEntries(adapted))
    },
  }
}

function callOf(call: CurrentCall): RpcCall {
  const { [callerHeader]: caller = '', ...headers } = call.headers
  return {
    get signal() {
      return call.signal
    },
    remainingMs: call.remainingMs,
    headers,
    caller: call.caller ?? caller,
    callId: call.id,
    attempt: call.attempt,
  }
}

/** @deprecated Use `budgetShare` of `retry()`. */
export type RetryBudget = NonNullable<RpcClientOptions['retry']>['budget']
