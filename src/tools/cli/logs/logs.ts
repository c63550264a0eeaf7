/**
 * `holdfast logs`: a node that only collects log files until it gets a signal, or searches them once.
 */

import process from 'node:process'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { LogSource } from '../../../features/logs/files/sources.ts'
import type { LogFilter } from '../../../features/logs/line-query.ts'
import { type LogsOptions, logs } from '../../../features/logs/logs.ts'
import { printText } from '../command-line/output.ts'
import { createNode, type EngineChoice, withNode } from '../engine-choice.ts'
import { stopRequested } from '../stop-request.ts'

export interface LogsRequest extends EngineChoice, Omit<LogsOptions, 'otlp'> {
  readonly files: readonly string[]
  /** For all patterns. */
  readonly source: Omit<LogSource, 'path'>
  readonly filter: LogFilter
  readonly namespace: string
  readonly name: string
  readonly otlp: string | undefined
  readonly protocol: NonNullable<LogsOptions['otlp']>['protocol']
  readonly once: boolean
  readonly find: string | undefined
  readonly limit: number
  readonly json: boolean
}

/** `name=value,name=value`, with percent-encoded values, as OpenTelemetry's exporters read it. */
function readOtlpHeaders(): Record<string, string> {
  const pairs = (process.env.OTEL_EXPORTER_OTLP_HEADERS ?? '').matchAll(/([^,=\s]+)\s*=([^,]*)/g)
  return Object.fromEntries(
    [...pairs].map(([, name, value = '']) => [name, decodeURIComponent(value.trim())]),
  )
}

/** @returns the exit code. */
export async function collectLogs(request: LogsRequest): Promise<number> {
  const { name, files, retainMs, machine, timeZone, otlp: url, protocol } = request
  if (request.find || Object.values(request.filter).some(Boolean)) {
    throw new InvalidArgumentError('a PATTERN and a search were given; expected one of them')
  }
  const node = await createNode(request)
  const stopping = stopRequested()
  try {
    const otlp = url === undefined ? undefined : { url, protocol, headers: readOtlpHeaders() }
    const sources = files.map((path) => ({ ...request.source, path }))
    const collector = logs(node, name, { files: sources, retainMs, machine, timeZone, otlp })
    await node.start()
    process.stdout.write(`collecting ${files.join(' ')}\n`)
    if (!request.once) return await stopping.then(() => 0)
    const flushed = collector.flush({ timeoutMs: 86_400_000, final: true })
    return await Promise.race([flushed.then(() => 0), stopping.then(() => 1)])
  } finally {
    await node.stop()
  }
}

/** @returns the exit code. */
export function printLogs(request: LogsRequest): Promise<number> {
  const { name, retainMs, find = '', filter, limit, json } = request
  if (request.otlp !== undefined || request.once || Object.values(request.source).some(Boolean)) {
    throw new InvalidArgumentError('PATTERN is missing; expected the files to collect')
  }
  return withNode(request, async (node) => {
    const lines = logs(node, name, { files: [], retainMs }).find(find, { ...filter, limit })
    for await (const line of lines) {
      const text = json
        ? JSON.stringify(line)
        : `${line.at.toISOString()} ${line.level.padEnd(5)} ${line.process} ${line.text}`
      // The indentation keeps the text from forging a line.
      printText(`${text.replaceAll('\n', '\n  ')}\n`)
    }
    return 0
  })
}
