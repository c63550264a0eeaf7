/**
 * OTLP export of batches of lines: decides from each answer what is delivered, dropped or sent again. Delivery is at
 * least once; `log.record.uid` identifies duplicates.
 */
import { ConfigurationError, OutcomeUnknownError, UnavailableError } from '../../../errors.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import { openOnce } from '../../../runtime/lifecycle/open-once.ts'
import { untilAborted } from '../../../runtime/lifecycle/until-aborted.ts'
import { sleep } from '../../../runtime/sleep.ts'
import type { Batch } from '../batch-reader.ts'
import { retryAfterMs, type Verdict, verdictOf } from './answers.ts'
import { jsonTransport } from './json-transport.ts'
import type { OtlpTarget } from './target.ts'
import { type OtlpTransport, recordsOf } from './transport.ts'

export interface OtlpExporter {
  /** @throws {ConfigurationError} the protocol's package is missing. */
  open(): Promise<unknown>
  /** Rejects if the batch must be sent again. */
  send(batch: Batch): Promise<void>
}

/** A longer wait is left to the caller's retry loop, which would report a pending call as a silent receiver. */
const waitInCallMaxMs = 4_000

export function otlpExporter(
  { runtime, observer, namespace }: HoldfastNode,
  { name, machine, ...target }: OtlpTarget & { name: string; machine: string },
  signal: AbortSignal,
): OtlpExporter {
  const { clock, timers, network } = runtime
  const receiver = `the OTLP receiver at ${new URL(target.url).host}`
  const open = openOnce(async (): Promise<OtlpTransport> => {
    if (target.protocol !== 'http/protobuf') return jsonTransport(network, target, signal)
    return (await import('./sdk-transport.ts')).sdkTransport(target)
  })
  /** `Retry-After` holds for the batches of all files. */
  let throttle: { readonly untilMs: number; readonly error: Error } | undefined
  let previous: Promise<unknown> = Promise.resolve()
  let lastWarning = ''

  /** Only 400 and 413 blame the lines. After any other failure, such as a wrong password, they wait in their file. */
  async function post(
    transport: OtlpTransport,
    batch: Batch,
  ): Promise<Verdict & { isRefused: boolean }> {
    while (throttle !== undefined && clock.monotonicMs() < throttle.untilMs) {
      const leftMs = Math.ceil(throttle.untilMs - clock.monotonicMs())
      if (leftMs > waitInCallMaxMs) throw throttle.error
      await sleep(timers, leftMs, { signal })
    }
    signal.throwIfAborted()
    const answer = await transport.post(recordsOf(batch, namespace, machine))
    const { status } = answer
    const verdict = verdictOf(answer)
    const reason = shownReason(verdict.reason, target)
    const isRefused = (status === 400 || status === 413) && batch.lines.length > 0
    if (isRefused || (status < 300 && !verdict.isPage)) return { ...verdict, reason, isRefused }
    const delayMs = retryAfterMs(answer, clock.wallMs())
    const asked = delayMs > 0 ? ` and asked to wait ${Math.ceil(delayMs / 1_000)} s` : ''
    const words = verdict.isPage ? ' with a web page' : ''
    const error = failure(
      status,
      `${receiver} answered ${status}${words}${asked}${reason && `: ${reason}`}`,
    )
    const untilMs = clock.monotonicMs() + delayMs
    if (untilMs > (throttle?.untilMs ?? 0)) throttle = { untilMs, error }
    throw error
  }

  async function ask(batch: Batch): ReturnType<typeof post> {
    const transport = await open()
    if (!transport.isSerial) return post(transport, batch)
    signal.throwIfAborted()
    const posted = previous.then(() => post(transport, batch))
    previous = Promise.allSettled([posted])
    return untilAborted(posted, signal)
  }

  /** The specification forbids sending the rejected lines again, and the answer does not say which they are. */
  function reportPartial({ lines, file: path }: Batch, { rejected, reason }: Verdict): void {
    if (rejected > 0) {
      const count = Math.min(rejected, lines.length)
      const place = { path, position: lines[0]?.position, lines: lines.length }
      observer.count('logLinesDropped', { name, reason: 'rejected' }, count)
      observer.event('logLinesRejected', { name, count, ...place, ...(reason && { reason }) })
    } else if (reason !== '' && reason !== lastWarning) {
      lastWarning = reason
      observer.event('logReceiverWarned', { name, reason })
    }
  }

  async function send(batch: Batch): Promise<void> {
    const { lines, file: path } = batch
    if (lines.length === 0) return
    const verdict = await ask(batch)
    if (!verdict.isRefused) return reportPartial(batch, verdict)
    if (lines.length > 1) {
      await send({ ...batch, lines: lines.slice(0, lines.length >> 1) })
      return send({ ...batch, lines: lines.slice(lines.length >> 1) })
    }
    // This throws if the receiver refuses everything: then the line is not to blame.
    await ask({ ...batch, lines: [] })
    const { reason } = verdict
    observer.count('logLinesDropped', { name, reason: 'refused' })
    observer.event('logLineRefused', {
      name,
      path,
      position: lines[0]?.position,
      ...(reason && { reason }),
    })
  }

  return { send, open }
}

function failure(status: number, message: string): Error {
  if (status === 408 || status === 429 || status === 503) return new UnavailableError(message)
  if (status >= 500) return new OutcomeUnknownError(message)
  return new ConfigurationError(`${message}; check the url, headers and protocol of otlp`)
}

/** One short line. A receiver may quote the credentials that it refuses. */
function shownReason(reason: string, { headers = {} }: OtlpTarget): string {
  const secrets = Object.values(headers).flatMap((value) => value.split(' '))
  return secrets
    .filter(({ length }) => length >= 8)
    .reduce((text, secret) => text.replaceAll(secret, '…'), reason)
    .replace(/[\s\p{Cc}]+/gu, ' ')
    .trim()
    .slice(0, 300)
}
