/**
 * A form keeps what was typed as text. These functions turn stored values into such texts, and the texts into a request.
 */

import {
  isAmbiguousNumber,
  unambiguousForms,
} from '../../../../core/runtime/reading/ambiguous-number.ts'
import { parseExactJson } from '../../work/forms/exact-json.ts'
import type { FormFields, FormTiming } from '../../work/forms/types.ts'
import { formatDate } from '../parts/when.tsx'

/** By field. `repeat` is `cron` or `interval`. */
export type Texts = Readonly<Record<string, string>>
/** By field. The empty name is the form as a whole. */
export type Errors = Readonly<Record<string, string | undefined>>

export const units: Readonly<Record<string, number>> = {
  days: 86_400_000,
  hours: 3_600_000,
  minutes: 60_000,
  seconds: 1_000,
  milliseconds: 1,
}
export const localZone: string = Intl.DateTimeFormat().resolvedOptions().timeZone
/** A request may have 64 kB. */
const inputBytesMax = 60_000

const pad2 = (part: number): string => String(part).padStart(2, '0')

function localTime(atMs: number): string {
  const at = new Date(atMs)
  return `${formatDate(atMs)}T${[at.getHours(), at.getMinutes(), at.getSeconds()].map(pad2).join(':')}`
}

export function toTexts(values: FormFields): Texts {
  const { input, version, dueAtMs, priority, group, tags, attemptsMax, timeoutMs } = values
  const { cron = '', timeZone = localZone, everyMs } = Object(values.timing)
  const [unit, unitMs] = Object.entries(units).find(([, ms]) => everyMs % ms === 0) ?? [
    'minutes',
    1,
  ]
  return {
    id: '',
    input: input ?? '',
    group: group ?? '',
    cron,
    timeZone,
    unit,
    version: String(version ?? ''),
    dueAtMs: dueAtMs === undefined ? '' : localTime(dueAtMs),
    priority: String(priority ?? ''),
    tags: Object.entries(tags ?? {})
      .map((pair) => pair.join('='))
      .join('\n'),
    attemptsMax: String(attemptsMax ?? ''),
    timeoutMs: timeoutMs ? String(timeoutMs / 1_000) : '',
    repeat: everyMs === undefined ? 'cron' : 'interval',
    everyMs: everyMs === undefined ? '' : String(everyMs / unitMs),
  }
}

function parseNumber(text: string): number {
  if (!/^-?\d+(\.\d+)?$/.test(text.trim())) throw new Error('Enter a number.')
  if (isAmbiguousNumber(text)) throw new Error(`Enter ${unambiguousForms(text)}.`)
  return Number(text)
}

function parseTags(text: string): Record<string, string> {
  const lines = text.split('\n').filter((line) => line.trim() !== '')
  const pairs = lines.map((line) => {
    const at = line.indexOf('=')
    if (at === -1) throw new Error(`“${line}” has no “=”. Write one name=value on each line.`)
    return [line.slice(0, at).trim(), line.slice(at + 1).trim()]
  })
  const tags = Object.fromEntries(pairs)
  if (Object.keys(tags).length < pairs.length) throw new Error('A name appears twice.')
  return tags
}

function validateInput(text: string): string {
  if (new Blob([JSON.stringify(text)]).size > inputBytesMax)
    throw new Error('The console takes at most 60 kB of input.')
  try {
    if (text.trim() !== '') parseExactJson(text)
    return text
  } catch (cause) {
    if (cause instanceof RangeError) throw cause
    throw new Error(`This is not valid JSON: ${(cause as Error).message}`, { cause })
  }
}

function parseTime(text: string): number {
  const atMs = new Date(text).getTime()
  if (Number.isNaN(atMs)) throw new Error('Enter a whole date and time, or leave it empty.')
  return atMs
}

/** A placeholder for an incomplete date, whose text the browser does not expose. */
export const partialTime = 'partial'

const parsers: Readonly<Record<string, (text: string) => unknown>> = {
  id: (text) => text.trim(),
  input: validateInput,
  version: parseNumber,
  dueAtMs: parseTime,
  priority: parseNumber,
  group: (text) => text.trim(),
  tags: parseTags,
  attemptsMax: parseNumber,
  timeoutMs: (text) => Math.round(1_000 * parseNumber(text)),
}
/** What an emptied field means in a change. The time 0 has passed, so it is now. */
const clearedValues: Readonly<Record<string, unknown>> = { input: '', dueAtMs: 0 }

/** @throws an `Error` whose message belongs to the field `cron` or `everyMs`. */
export function parseTiming(texts: Texts): FormTiming {
  const { repeat, cron = '', timeZone = '', everyMs = '', unit = '' } = texts
  if (repeat === 'interval')
    return { everyMs: Math.round(parseNumber(everyMs) * (units[unit] ?? 1)) }
  if (cron.trim() === '') throw new Error('Enter a cron expression, such as 0 8 * * 1.')
  return { cron: cron.trim(), timeZone: timeZone.trim() }
}

/** @param before the texts with which a change began. Only what differs from them is sent. */
export function parseFields(
  texts: Texts,
  hasTiming: boolean,
  before?: Texts,
): { readonly fields: FormFields; readonly errors: Errors } {
  const fields: Record<string, unknown> = {}
  const errors: Record<string, string> = {}
  function parse(field: string, errorField: string, read: () => unknown): void {
    try {
      fields[field] = read()
    } catch (error) {
      errors[errorField] = (error as Error).message
    }
  }
  for (const [field, parser] of Object.entries(parsers)) {
    const text = texts[field] ?? ''
    if (text === before?.[field]) continue
    if (text.trim() !== '') parse(field, field, () => parser(text))
    else if (before !== undefined) fields[field] = clearedValues[field] ?? null
  }
  const timingFields = ['repeat', 'cron', 'timeZone', 'everyMs', 'unit']
  if (hasTiming && timingFields.some((field) => texts[field] !== before?.[field]))
    parse('timing', texts.repeat === 'cron' ? 'cron' : 'everyMs', () => parseTiming(texts))
  return { fields, errors }
}
