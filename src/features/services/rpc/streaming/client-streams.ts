/**
 * The streams of one attempt, seen from the caller. The input is not touched before the handler asks
 * for it, so a call that a server refuses can be tried on another without keeping any item.
 */
import type { Continuation } from '../../../../core/runtime/lifecycle/continuation.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'
import { frameKind, noBytes } from '../framing/wire-format.ts'
import { RpcProtocolError } from '../rpc-error.ts'
import { type StreamAddress, streamWindowBytes } from './flow-control.ts'
import { type ItemReader, itemReader } from './item-reader.ts'
import { type ItemWriter, itemWriter } from './item-writer.ts'

/** What all attempts of a streaming call share. */
export interface StreamPlan {
  readonly input: AsyncIterable<unknown> | undefined
  readonly streamsOutput: boolean
  /** Items were taken from the input, so no other attempt can be made. */
  inputBegun: boolean
  /** For the input: the connection has the async context of whichever call opened it. */
  readonly inCallerContext: Continuation
  /** Cancels the call: its input failed, or its output is read no more. */
  readonly cancellation: AbortController
  /** Set when the output stream opens. It resolves to the error that has ended it, unless the caller left. */
  outputEnd?: Promise<Error | undefined>
  encode(item: unknown): Uint8Array
  decode(bytes: Uint8Array): unknown
  /** The output stream has opened. @returns what to call when its last frame has come, or it has failed. */
  outputOpened?(): (error: Error | undefined) => void
}

export interface ClientStreams {
  readonly opened: boolean
  /** Takes any frame of a stream but `end`. @throws {RpcProtocolError} */
  accept(kind: number, body: Uint8Array): void
  /** The call is over. */
  close(error?: Error): void
}

export interface ClientStreamsOptions extends StreamAddress {
  readonly inputBytesMax: number
  readonly outputBytesMax: number
  opened(items: AsyncIterable<unknown>): void
}

export function clientStreams(
  runtime: Runtime,
  plan: StreamPlan,
  options: ClientStreamsOptions,
): ClientStreams {
  const { connection, id } = options
  const { input, encode, decode, cancellation } = plan
  let reader: ItemReader | undefined
  let writer: ItemWriter | undefined
  let outputEnded: ((error: Error | undefined) => void) | undefined

  function beginInput(source: AsyncIterable<unknown>, credit: Uint8Array): void {
    const itemBytesMax = options.inputBytesMax
    const inputWriter = itemWriter(runtime, {
      connection,
      id,
      creditBytes: 0,
      itemBytesMax,
      encode,
    })
    writer = inputWriter
    inputWriter.credit(credit)
    plan.inputBegun = true
    plan.inCallerContext(() => {
      inputWriter.write(source).then(
        (isComplete) => isComplete && connection.send(frameKind.end, id, noBytes),
        (error: unknown) => cancellation.abort(error),
      )
    })
  }

  function beginOutput(): void {
    reader = itemReader(runtime, {
      connection,
      id,
      creditBytes: streamWindowBytes,
      itemBytesMax: options.outputBytesMax,
      decode,
      abandoned: () => cancellation.abort(),
    })
    outputEnded = plan.outputOpened?.()
    options.opened(reader.items)
  }

  return {
    get opened() {
      return reader !== undefined
    },
    accept(kind, body) {
      const isItem = kind === frameKind.item || kind === frameKind.itemPart
      if (isItem && reader !== undefined) reader.push(kind, body)
      else if (kind === frameKind.credit && writer !== undefined) writer.credit(body)
      else if (kind === frameKind.credit && input !== undefined) beginInput(input, body)
      else if (kind === frameKind.open && plan.streamsOutput && !reader) beginOutput()
      else throw new RpcProtocolError(`a frame of kind ${kind} fits no stream of its call`)
    },
    close(error) {
      writer?.stop()
      reader?.end(error)
      outputEnded?.(error)
      outputEnded = undefined
    },
  }
}
