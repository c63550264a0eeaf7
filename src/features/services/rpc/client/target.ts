/**
 * One procedure as a client sees it: its route, and how its output and streams are read.
 */

import { InvalidArgumentError, isRefusal } from '../../../../core/errors/errors.ts'
import { withUnknownOutcome } from '../../../../core/errors/inner-outcome.ts'
import { shownType } from '../../../../core/options/arguments.ts'
import { captureContinuation } from '../../../../core/runtime/lifecycle/continuation.ts'
import type { Schema } from '../../../../core/values/schema.ts'
import type { Codec } from '../codec.ts'
import { readPayload } from '../payload.ts'
import { flagsOf, requestFlag, routeBytes, streamFlags, wireRoute } from '../request.ts'
import type { Procedure, Procedures, Service } from '../service.ts'
import type { StreamPlan } from '../streaming/client-streams.ts'
import { isAsyncIterable, messageSchema } from '../streaming/stream-schema.ts'
import { aborted } from './channel.ts'
import type { CallPlan } from './retry-loop.ts'

export interface Target {
  readonly procedure: Procedure<unknown, unknown>
  readonly name: string
  readonly route: string
  readonly routeBytes: Uint8Array
  readonly subject: string
  readonly flags: number
  readonly outputSchema: Schema<unknown> | undefined
  labels(outcome: string): Readonly<Record<string, string>>
}

export function createTarget(
  definition: Service<Procedures>,
  name: string,
  procedure: Procedure<unknown, unknown>,
): Target {
  const service = definition.name
  const labels = new Map(
    ['ok', 'not-applied', 'unknown', 'invalid'].map((outcome) => [
      outcome,
      { service, procedure: name, outcome },
    ]),
  )
  const flags = flagsOf(definition, procedure)
  return {
    procedure,
    name,
    route: `${service}/${name}`,
    routeBytes: routeBytes(wireRoute(`${service}/${name}`, flags)),
    subject: `output of ${service}/${name}`,
    flags,
    outputSchema: messageSchema(procedure.output),
    labels: (outcome) => labels.get(outcome) ?? {},
  }
}

/** The handler has run, so an output that cannot be read does not mean that nothing happened. */
export function readOutput(
  { outputSchema, subject }: Target,
  codec: Codec,
  bytes: Uint8Array,
): unknown {
  try {
    const value = readPayload(codec, outputSchema, bytes, subject)
    return value instanceof Promise ? value.catch(throwUnknownOutcome) : value
  } catch (error) {
    return throwUnknownOutcome(error)
  }
}

function throwUnknownOutcome(error: unknown): never {
  throw withUnknownOutcome(error)
}

/** @throws {InvalidArgumentError} the procedure takes a stream, and the input is none. */
export function createStreamPlan(
  target: Target,
  codec: Codec,
  input: unknown,
  signal: AbortSignal | undefined,
  responder: CallPlan['responder'],
  openStreams: { begin(): () => void } | undefined,
): StreamPlan | undefined {
  if (!(target.flags & streamFlags)) return undefined
  const streamsInput = (target.flags & requestFlag.streamsInput) !== 0
  const items = streamsInput && isAsyncIterable(input) ? input : undefined
  if (streamsInput && items === undefined) {
    throw new InvalidArgumentError(
      `input of ${target.route} is ${shownType(input)}; expected an async iterable`,
    )
  }
  const cancellation = new AbortController()
  function blame(error: unknown): never {
    responder.release?.blame()
    throw error
  }
  return {
    input: items,
    streamsOutput: (target.flags & requestFlag.streamsOutput) !== 0,
    inputBegun: false,
    inCallerContext: captureContinuation(),
    cancellation,
    encode: (item) => codec.encode(item),
    decode(bytes) {
      if (signal?.aborted) throw aborted(false, signal.reason)
      try {
        const item = readOutput(target, codec, bytes)
        return item instanceof Promise ? item.catch(blame) : item
      } catch (error) {
        return blame(error)
      }
    },
    outputOpened() {
      const endStream = openStreams?.begin()
      let ended: (error: Error | undefined) => void
      this.outputEnd = new Promise((resolve) => {
        ended = resolve
      })
      return (error) => {
        endStream?.()
        // Leaving is the ordinary end of an endless stream.
        const hasLeft = signal?.aborted || cancellation.signal.aborted
        ended(hasLeft ? undefined : error)
        if (error !== undefined && !hasLeft && !isRefusal(error)) responder.release?.blame()
      }
    },
  }
}
