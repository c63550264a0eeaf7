/**
 * The program of a worker thread for a job: loads the user's handler, and calls it for one job at a time.
 */

import { parentPort, workerData } from 'node:worker_threads'
import { errorText } from '../../../errors/describe-error.ts'
import { InvalidArgumentError, isOwnRefusal, isRefusal } from '../../../errors/errors.ts'
import { checkResponse } from '../../../errors/http-response.ts'
import { throwIfRefusal, withUnknownOutcome } from '../../../errors/inner-outcome.ts'
import type { HandlerCall } from '../../tasks.ts'
import {
  type PackedError,
  type PackedValue,
  packError,
  packResult,
  packValue,
  unpackError,
  unpackValue,
  unstorableTypeOf,
} from './transfer.ts'

interface CallMessage extends Pick<HandlerCall, 'limits'> {
  readonly call: number
  readonly payload: PackedValue
  readonly fields: PackedValue
}

export type ToThread =
  | CallMessage
  | { readonly abort: PackedError }
  | { readonly stored: number; readonly error?: PackedError }

type CallResult =
  { readonly result: PackedValue } | { readonly laterMs: number } | { readonly error: PackedError }

export type FromThread =
  | 'ready'
  | { readonly call: number; readonly answer: CallResult }
  | { readonly call: number; readonly droppedProgress: PackedError }
  | {
      readonly call: number
      readonly request: number
      readonly method: 'progress' | 'log'
      readonly value: PackedValue
    }

/** The key tells these messages from any that the user's module posts. */
const post = (message: FromThread): void => parentPort?.postMessage({ holdfast: message })
const requests = new Map<number, (error: PackedError | undefined) => void>()
let lastRequest = 0
let running: AbortController | undefined

class RunLater {
  readonly delayMs: number
  constructor(delayMs: number, delayMaxMs: number) {
    if (!Number.isInteger(delayMs) || delayMs < 0 || delayMs > delayMaxMs) {
      throw new InvalidArgumentError(
        `delayMs of runLater() is ${errorText(delayMs)}; expected an integer from 0 to ${delayMaxMs}`,
      )
    }
    this.delayMs = delayMs
  }
}

function request(call: number, method: 'progress' | 'log', value: PackedValue): Promise<void> {
  const number = ++lastRequest
  post({ call, request: number, method, value })
  return new Promise((resolve, reject) =>
    requests.set(number, (error) => (error === undefined ? resolve() : reject(unpackError(error)))),
  )
}

function sendProgress(call: number, progress: unknown, lengthMax: number): Promise<void> {
  try {
    return request(call, 'progress', packProgress(progress, lengthMax))
  } catch (error) {
    post({ call, droppedProgress: packError(error) })
    return Promise.resolve()
  }
}

function packProgress(progress: unknown, lengthMax: number): PackedValue {
  const packed = packValue(progress)
  const type = unstorableTypeOf(packed)
  if (type !== undefined)
    throw new InvalidArgumentError(`progress cannot be stored: it holds a ${type}; pass plain data`)
  if (packed.specials.size === 0 && jsonLengthOf(packed.value) > lengthMax)
    throw new InvalidArgumentError(`progress has more than ${lengthMax} characters when encoded`)
  return packed
}

function jsonLengthOf(value: unknown): number {
  try {
    return (
      JSON.stringify(value, (_, member) => (ArrayBuffer.isView(member) ? 0 : member))?.length ?? 0
    )
  } catch {
    return 0 // a bigint or a cycle: the main thread measures its encoding
  }
}

type Handler = (payload: unknown, context: object) => unknown

async function handle(
  handler: Handler,
  { call, payload, fields, limits }: CallMessage,
): Promise<void> {
  running = new AbortController()
  try {
    const value = await handler(unpackValue(payload), {
      ...(unpackValue(fields) as object),
      signal: running.signal,
      progress: (progress: unknown) => sendProgress(call, progress, limits.progressLengthMax),
      log: (line: unknown) =>
        request(call, 'log', packValue(typeof line === 'string' ? line : errorText(line))),
      runLater: (delayMs: number) => new RunLater(delayMs, limits.delayMaxMs),
    })
    if (throwIfRefusal(value) instanceof RunLater) throw value
    post({ call, answer: { result: packResult(checkResponse(value)) } })
  } catch (thrown) {
    const error = isRefusal(thrown) && !isOwnRefusal(thrown) ? withUnknownOutcome(thrown) : thrown
    const result =
      thrown instanceof RunLater ? { laterMs: thrown.delayMs } : { error: packError(error) }
    post({ call, answer: result })
  }
}

async function serve(): Promise<void> {
  const { default: exported } = await import(workerData.moduleUrl)
  // A module that was compiled to CommonJS has its default export one level deeper.
  const handler: unknown = exported?.default ?? exported
  if (typeof handler !== 'function') throw new TypeError('its default export is not a function')
  parentPort?.on('message', (message: ToThread) => {
    if ('call' in message) void handle(handler as Handler, message)
    else if ('abort' in message) running?.abort(unpackError(message.abort))
    else {
      requests.get(message.stored)?.(message.error)
      requests.delete(message.stored)
    }
  })
  post('ready')
}

// No top-level `await`: the embedded copy is a script. A failure ends the thread with its error.
serve().catch((error: unknown) =>
  queueMicrotask(() => {
    throw error
  }),
)
