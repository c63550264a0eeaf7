/**
 * `holdfast check` checks a recorded history and prints one line of JSON. The exit code is 0 for ok, 1 for a violation, 2 for
 * invalid input or usage, and 3 for unknown.
 */

import { performance } from 'node:perf_hooks'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { CorruptDataError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import { writePrivateFile } from '../../../core/runtime/nodejs/private-files.ts'
import { resolveEncoding } from '../../../core/runtime/reading/encoding.ts'
import { type EdnValue, readEdn } from '../../../testing/verification/formats/edn.ts'
import {
  guessFormat,
  type HistoryFormat,
  readHistory,
} from '../../../testing/verification/formats/history-file.ts'
import { HistoryFormatError } from '../../../testing/verification/formats/history-format-error.ts'
import type { IsolationLevel } from '../../../testing/verification/isolation/levels.ts'
import { printText } from '../command-line/output.ts'
import { type CheckOptions, type CheckResult, checkers } from './checkers.ts'
import { withHistory } from './history-input.ts'
import { renderHistoryPage } from './history-page.ts'
import type { ModelName } from './model-names.ts'

const exitCodes = { ok: 0, violation: 1, unknown: 3 }

export interface CheckRequest {
  /** `-` is the standard input. */
  readonly path: string
  readonly model: ModelName
  readonly format: HistoryFormat | 'auto'
  readonly encoding: string | undefined
  readonly failedCas: 'absent' | 'observed'
  /** The initial value, in EDN. */
  readonly initial: string | undefined
  readonly level: IsolationLevel | undefined
  readonly timeoutMs: number
  readonly html: string | undefined
}

/** Prints the verdict. @returns the exit code. @throws {InvalidArgumentError} bad input */
export async function checkFile(request: CheckRequest): Promise<number> {
  const startedMs = performance.now()
  const result = await runChecker(request)
  const { verdict, operations, evidence, drawn } = result
  const elapsedMs = Math.round(performance.now() - startedMs)
  const { path, model, html } = request
  const details = evidence === undefined ? {} : { evidence }
  printText(`${toJson({ verdict, model, operations, elapsedMs, ...details })}\n`)
  if (html !== undefined)
    writePrivateFile(html, renderHistoryPage({ path, model, verdict, operations, drawn }))
  return exitCodes[verdict]
}

async function runChecker(request: CheckRequest): Promise<CheckResult> {
  const { path, model, format, html, encoding, ...settings } = request
  const named = encoding === undefined ? undefined : resolveEncoding('--encoding', encoding)
  const initial = parseInitial(request.initial)
  function check(start: string, chunks: Iterable<string>): CheckResult {
    const actualFormat = format === 'auto' ? guessFormat(start.slice(0, 1_000)) : format
    const unset = actualFormat === 'kv-text' ? '' : null
    const nowMs = (): number => performance.now()
    const options: CheckOptions = { ...settings, initial, nowMs, unset, drawn: html !== undefined }
    return checkers[model](readHistory(chunks, actualFormat), options)
  }
  try {
    return await withHistory(path, check, named)
  } catch (error) {
    if (error instanceof HistoryFormatError)
      throw new InvalidArgumentError(`${path}: ${error.message}`)
    if (error instanceof InvalidArgumentError) throw error
    if (error instanceof CorruptDataError)
      throw new InvalidArgumentError(error.message, { cause: error })
    const code = (error as { readonly code?: unknown } | null)?.code
    if (typeof code === 'string' && /^E[A-Z]+$/.test(code)) {
      throw new InvalidArgumentError(`${path}: ${(error as Error).message}`)
    }
    // Rethrowing would exit with 1, which callers would mistake for a violation.
    const message = errorMessage(error)
    return { verdict: 'unknown', operations: 0, evidence: { error: message } }
  }
}

function parseInitial(text: string | undefined): EdnValue | undefined {
  if (text === undefined) return undefined
  if (text.trim() === 'null') return null
  try {
    // The outer vector keeps the reader from treating a vector value as a list of values.
    const values = Array.from(readEdn(['[', text, ']']), ({ value }) => value)
    if (values.length === 1) return values[0] ?? null
  } catch (error) {
    if (!(error instanceof HistoryFormatError)) throw error
  }
  throw new InvalidArgumentError(
    `--initial is ${shownValue(text)}; expected one value as EDN: nil, 0, "text"`,
  )
}

function toJson(value: unknown): string {
  return JSON.stringify(value, (_, inner: unknown) => {
    if (typeof inner === 'bigint') return String(inner)
    if (inner instanceof Map) return Object.fromEntries(inner)
    return inner
  })
}
