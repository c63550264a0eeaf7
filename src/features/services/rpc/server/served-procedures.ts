/** The procedures of a service as a server keeps them, and whether a request fits one. */

import { type HoldfastError, InvalidArgumentError } from '../../../../core/errors/errors.ts'
import type { Authorize } from '../../access/access-control.ts'
import type { Codec } from '../codec.ts'
import { withCompression } from '../compression.ts'
import type { Interceptor } from '../interceptors.ts'
import type { KeyLeases } from '../ordering/key-lock.ts'
import { flagsOf, requestFlag, streamFlags } from '../request.ts'
import { UnimplementedError } from '../rpc-error.ts'
import type { Procedures, Service } from '../service.ts'
import { messageSchema } from '../streaming/stream-schema.ts'
import type { RpcCall, ServedGroup, ServedProcedure } from './server-call.ts'

export interface ServingOptions {
  readonly concurrencyMax?: number
  readonly authorize?: Authorize | undefined
  readonly interceptors?: readonly Interceptor<RpcCall>[] | undefined
  /** Streaming calls at a time; others are refused as overloaded. Default 1_024. */
  readonly streamsMax?: number | undefined
  /** How long a stream waits for a caller that reads nothing. Default 60_000. */
  readonly stallMaxMs?: number | undefined
  /** Takes the procedures over if they are served already. */
  readonly replaces?: boolean | undefined
  /** Needed for ordered procedures. */
  readonly leases?: KeyLeases | undefined
}

/** @throws {InvalidArgumentError} a handler is absent. */
export function servedProcedures(
  service: Service<Procedures>,
  handlers: Readonly<Record<string, unknown>>,
  { authorize, interceptors = [], stallMaxMs = 60_000, leases }: ServingOptions,
  server: {
    readonly group: ServedGroup
    readonly codec: Codec
    readonly messageBytesMax: number
  },
): ServedProcedure[] {
  function codecOf(flags: number): Codec {
    const codec = flags & requestFlag.msgpack ? service.codec : undefined
    const compression = flags & requestFlag.gzip ? service.compression : undefined
    return withCompression(codec ?? server.codec, compression, server.messageBytesMax)
  }
  return Object.entries(service.procedures).map(([name, procedure]) => {
    const route = `${service.name}/${name}`
    const handle = handlers[name]
    if (typeof handle !== 'function') {
      throw new InvalidArgumentError(`procedure ${route} has no handler`)
    }
    if (procedure.ordered && leases === undefined) {
      throw new InvalidArgumentError(`procedure ${route} is ordered; serve it with serve(node, …)`)
    }
    return {
      route,
      flags: flagsOf(service, procedure),
      inputSchema: messageSchema(procedure.input),
      inputSubject: `input of ${route}`,
      labels: { service: service.name, procedure: name },
      group: server.group,
      leases: procedure.ordered ? leases : undefined,
      interceptors,
      stallMaxMs,
      codecOf,
      authorize,
      handle: handle as ServedProcedure['handle'],
    }
  })
}

/** Why a caller with another definition of the procedure cannot be served, if so. */
export function findMismatch(target: ServedProcedure, flags: number): HoldfastError | undefined {
  if ((flags ^ target.flags) & (streamFlags | requestFlag.oneWay | requestFlag.ordered)) {
    return new UnimplementedError(
      `caller and server differ in streamOf, oneWay or ordered of ${target.route}; expected one definition`,
    )
  }
  if (flags & ~target.flags & (requestFlag.msgpack | requestFlag.gzip)) {
    return new UnimplementedError(
      `${target.route} is served without the caller's codec or compression; expected servers to get them first`,
    )
  }
  return undefined
}
