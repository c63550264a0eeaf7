import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, it } from 'vitest'
import {
  describeEvent,
  eventSections,
  levelOf,
} from '../../../src/core/observability/event-catalogue.ts'
import {
  eventSentence,
  fieldsOf,
  formatDuration,
} from '../../../src/core/observability/event-sentence.ts'

const source = fileURLToPath(new URL('../../../src', import.meta.url))

/** Names given as text to `event(…)`, and to the `report(…)` of registrations that leads there. */
function emittedEvents(): Map<string, string> {
  const reported = new Map<string, string>()
  for (const path of readdirSync(source, { recursive: true, encoding: 'utf8' })) {
    if (!/\.tsx?$/.test(path) || /\.test\.tsx?$|^testing/.test(path)) continue
    const text = readFileSync(join(source, path), 'utf8')
    for (const [, name = ''] of text.matchAll(/\b(?:event|report|notice)\(\s*'(\w+)'/g)) {
      reported.set(name, path)
    }
  }
  return reported
}

describe('the catalogue', () => {
  it('has every event that the code tells', () => {
    const reported = emittedEvents()
    expect(reported.size).toBeGreaterThan(40)
    const missing = [...reported].filter(([name]) => describeEvent(name) === undefined)
    // Give each a level and a sentence in event-catalogue.ts, then run scripts/docs/events-page.mjs.
    expect(missing).toEqual([])
  })

  it('repeats neither the unit of a duration nor a reason', () => {
    for (const section of Object.values(eventSections)) {
      for (const [name, { sentence }] of Object.entries(section)) {
        expect(sentence).not.toMatch(/Ms\} ms/)
        expect(eventSentence(name, { reason: '<why>' })).not.toMatch(/<why>.*<why>/)
      }
    }
  })

  it('has each event once', () => {
    const names = Object.values(eventSections).flatMap((section) => Object.keys(section))
    expect(names.filter((name, index) => names.indexOf(name) !== index)).toEqual([])
  })

  it('every sentence reads without its fields, and with all of them', () => {
    for (const section of Object.values(eventSections)) {
      for (const [name, { sentence }] of Object.entries(section)) {
        const fields = Object.fromEntries(fieldsOf(sentence).map((field) => [field, `<${field}>`]))
        const full = eventSentence(name, fields)
        for (const value of Object.values(fields)) expect(full).toContain(value)
        for (const text of [full, eventSentence(name)]) {
          expect(text, name).not.toMatch(/[[\]{}]|undefined|null| {2}| [,;:]/)
        }
      }
    }
  })
})

describe('a sentence', () => {
  const failed = { queue: 'orders', id: '8f2', attempt: 3, attemptsMax: 10 }

  it('says what failed, for which id, and what happens next', () => {
    const error = String(new Error('connection refused'))
    expect(eventSentence('messageFailed', { ...failed, error, retryMs: 2_000 })).toBe(
      'orders: message 8f2 failed on attempt 3 of 10: connection refused; retry in 2 s',
    )
  })

  it('leaves out what is not known, and knows a field by its other names', () => {
    expect(eventSentence('messageFailed', { name: 'orders', id: '8f2', reason: 'no' })).toBe(
      'orders: message 8f2 failed: no',
    )
    expect(eventSentence('messageFailed', { ...failed, attemptsMax: undefined })).toBe(
      'orders: message 8f2 failed on attempt 3',
    )
  })

  it('texts from outside can neither begin a line, colour a terminal, nor be a template', () => {
    const error = 'a\nb\r\n\u001b[31mred\u2028{id} [{queue}] $&'
    expect(eventSentence('messageFailed', { queue: 'q', id: 1, error })).toBe(
      'q: message 1 failed: a b [31mred {id} [{queue}] $&',
    )
    expect(eventSentence('messageFailed', { error: 'x'.repeat(10_000_000) }).length).toBeLessThan(
      1_100,
    )
  })

  it("a stranger's event is info, with its fields", () => {
    const circular: Record<string, unknown> = {}
    circular.self = circular
    expect(levelOf('cacheWarmed')).toBe('info')
    expect(levelOf('constructor')).toBe('info')
    expect(eventSentence('cacheWarmed', { keys: 12, of: { a: 1 }, circular })).toBe(
      'cacheWarmed keys=12 of={"a":1} circular=?',
    )
  })

  it.each([
    [0, '0 ms'],
    [350, '350 ms'],
    [2_000, '2 s'],
    [90_000, '1.5 min'],
    [86_400_000, '1 d'],
  ])('%i ms is %s', (ms, text) => expect(formatDuration(ms)).toBe(text))
})
