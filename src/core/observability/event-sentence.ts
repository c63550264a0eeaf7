/**
 * Formats an event by filling its message template with its fields. Values are untrusted, so control characters are removed,
 * which prevents forged log lines and terminal escapes.
 */
import { errorText } from '../errors/describe-error.ts'
import { redact } from '../errors/redact.ts'
import { describeEvent } from './event-catalogue.ts'
import type { Fields } from './observer.ts'

const valueLengthMax = 300
/** An error with its causes, or advice. */
const explanationLengthMax = 1_000
const plainFieldsMax = 12

/** The fields that are used if an event lacks the one that its template names. */
const fieldAliases: Readonly<Record<string, readonly string[]>> = {
  error: ['reason', 'message', 'why', 'cause'],
  queue: ['name'],
  saga: ['name'],
  service: ['name'],
  name: ['key'],
}

/** `orders: message 8f2 failed on attempt 3 of 10: connection refused; retry in 2 s` */
export function eventSentence(name: string, fields: Fields = {}): string {
  const description = describeEvent(name)
  return description === undefined
    ? plainSentence(name, fields)
    : fill(description.sentence, fields)
}

/** The fields that a sentence mentions, in its order. */
export function fieldsOf(sentence: string): string[] {
  return [...new Set([...sentence.matchAll(/\{(\w+)/g)].map(([, name = '']) => name))]
}

/** Literal text, a field, or an optional group in brackets. */
type Part = string | { readonly field: string; readonly otherwise: string } | Part[]

const parsed = new Map<string, readonly Part[]>()

function fill(sentence: string, fields: Fields): string {
  const parts = parsed.get(sentence) ?? parse(sentence)
  parsed.set(sentence, parts)
  return render(parts, fields, false) ?? ''
}

function parse(sentence: string): readonly Part[] {
  const whole: Part[] = []
  const open = [whole]
  const tokens = /[[\]]|\{(\w+)(?:\|(\w+))?\}|[^[\]{]+/g
  for (const [token, field, otherwise = '?'] of sentence.matchAll(tokens)) {
    const group = open.at(-1) ?? whole
    if (token === '[') {
      const inner: Part[] = []
      group.push(inner)
      open.push(inner)
    } else if (token === ']') open.pop()
    else group.push(field === undefined ? token : { field, otherwise })
  }
  return whole
}

/** @returns `undefined` for a part in brackets that lacks a field. */
function render(parts: readonly Part[], fields: Fields, isOptional: boolean): string | undefined {
  let text = ''
  for (const part of parts) {
    if (typeof part === 'string') text += part
    else if (Array.isArray(part)) text += render(part, fields, true) ?? ''
    else {
      const value = fieldOf(fields, part.field)
      if (value === undefined && isOptional) return undefined
      text += value === undefined ? part.otherwise : formatField(part.field, value)
    }
  }
  return text
}

function fieldOf(fields: Fields, name: string): unknown {
  if (name === 'next') return describeNext(fields)
  for (const candidate of [name, ...(fieldAliases[name] ?? [])]) {
    const value = fields[candidate]
    if (value !== undefined && value !== null && value !== '') return value
  }
  return undefined
}

function describeNext({ next, retryMs }: Fields): string | undefined {
  if (typeof retryMs === 'number') return `retry in ${formatDuration(retryMs)}`
  return typeof next === 'string' ? `next: ${next}` : undefined
}

function plainSentence(name: string, fields: Fields): string {
  const pairs = Object.entries(fields)
    .slice(0, plainFieldsMax)
    .map(([field, value]) => `${oneLine(field)}=${formatField('', value)}`)
  return [oneLine(name), ...pairs].join(' ')
}

function formatField(name: string, value: unknown): string {
  if (typeof value === 'number' && name.endsWith('Ms')) return formatDuration(value)
  if (Array.isArray(value)) return oneLine(value.map(asText).join(', '))
  return oneLine(
    asText(value),
    /^(error|message)$/.test(name) ? explanationLengthMax : undefined,
  ).replace(/^Error: /, '')
}

function asText(value: unknown): string {
  if (typeof value !== 'object' || value === null) return String(value)
  if (value instanceof Error) return errorText(value)
  try {
    return JSON.stringify(value) ?? '?'
  } catch {
    return '?' // a cycle or a bigint is invalid in fields, but must not make logging fail
  }
}

export function oneLine(text: string, lengthMax: number = valueLengthMax): string {
  const safe = redact(text.slice(0, 4_000))
  const short = safe.length > lengthMax ? `${safe.slice(0, lengthMax)}…` : safe
  return short.replace(/[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]+/gu, ' ').trim()
}

const units = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['min', 60_000],
  ['s', 1_000],
] as const

/** `350 ms`, `2 s`, `1.5 min` */
export function formatDuration(ms: number): string {
  const [unit, size] = units.find(([, least]) => ms >= least) ?? ['ms', 1]
  return `${Math.round((ms / size) * 10) / 10} ${unit}`
}
