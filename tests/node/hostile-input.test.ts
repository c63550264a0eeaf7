/**
 * Argument checks of the whole public API: each function that users can reach gets each hostile value in each place of its
 * arguments, and answers with a typed error before any store is touched, or works because the value is legal.
 */

import { DatabaseSync } from 'node:sqlite'
import { describe, expect, it } from 'vitest'
import { entries } from '../../scripts/build/package/layout.mjs'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { sleep } from '../../src/api/runtime.ts'
import { isHoldfastError, UnavailableError } from '../../src/core/errors/errors.ts'
import type { Driver } from '../../src/core/ports/driver.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { withNode } from '../../src/testing/with-node.ts'
import type { Place } from '../../tests/package/places.ts'
import { type Made, publicApi } from '../../tests/package/public-api.ts'

const hostile: Readonly<Record<string, unknown>> = {
  null: null,
  undefined: undefined,
  NaN: Number.NaN,
  '-1': -1,
  '1e300': 1e300,
  'empty text': '',
  '"__proto__"': '__proto__',
  '10 MB of text': 'x'.repeat(10_000_000),
  'a lone surrogate': '\ud800',
  'an object': {},
  'a list': [],
}

/** Entry points that stand on the node; the others are for authors of drivers, protocols and tests. */
const inner = /^\.\/(cli|ports|primitives|protocol|runtime|testing|verification|package)/

async function exported(): Promise<readonly string[]> {
  const names: string[] = []
  for (const { subpath, file } of entries) {
    if (inner.test(subpath)) continue
    const path = new URL(`../../src/${file.replace(/js$/, 'ts')}`, import.meta.url).pathname
    const module: Record<string, unknown> = await import(/* @vite-ignore */ path)
    names.push(...functionsOf(module))
  }
  return names
}

const functionsOf = (object: object): string[] =>
  Object.entries(object).flatMap(([name, value]) => (typeof value === 'function' ? [name] : []))

/** The arguments with one of them, or one field of an options object, replaced. */
function* variants(places: readonly Place[]): Generator<{
  readonly where: string
  readonly place: Place
  with(value: unknown): unknown[]
}> {
  const good = (): unknown[] => places.map((place) => place.good)
  for (const [index, place] of places.entries()) {
    yield { where: `argument ${index + 1}`, place, with: (value) => good().with(index, value) }
    for (const [field, inside] of Object.entries(place.fields ?? {})) {
      const replaced = (value: unknown): unknown[] =>
        good().with(index, { ...(place.good as object), [field]: value })
      yield { where: field, place: inside, with: replaced }
    }
  }
}

/** What a call says in the end: `fine`, or its error. */
async function resultOf(node: HoldfastNode, call: () => unknown): Promise<unknown> {
  const responded = (async () => {
    const result = await call()
    const iterator = (result as AsyncIterable<unknown> | undefined)?.[Symbol.asyncIterator]?.()
    await iterator?.next()
    await iterator?.return?.()
    // A lock that is asked for again must be free.
    await (result as { release?: () => Promise<unknown> } | undefined)?.release?.()
    return 'fine'
  })().catch((error: unknown) => error)
  const late = sleep(node.runtime.timers, 600_000, { background: true }).then(() => 'hangs')
  return Promise.race([responded, late])
}

function complaint(result: unknown, isLegal: boolean): string | undefined {
  if (result === 'fine') return isLegal ? undefined : 'is accepted'
  if (!isHoldfastError(result)) return String(result).slice(0, 200)
  const output = result.message + JSON.stringify(result.details)
  if (output.length > 1_000) return `is told in ${output.length} characters`
  if (isLegal) return `is refused: ${result.message}`
  if (result.outcome !== 'invalid') return `is found too late: ${result.message}`
  return /expected/.test(result.message) ? undefined : `lacks what was expected: ${result.message}`
}

async function complaints(
  node: HoldfastNode,
  made: Made,
  checks: (place: Place, value: string) => boolean,
): Promise<readonly string[]> {
  const found: string[] = []
  for (const [name, { call, places }] of Object.entries(made.calls)) {
    for (const { where, place, with: replaced } of variants(places())) {
      for (const [shown, value] of Object.entries(hostile)) {
        if (place.either?.includes(shown) || !checks(place, shown)) continue
        const result = await resultOf(node, () => call(...replaced(value)))
        const wrong = complaint(result, place.legal.includes(shown))
        if (wrong !== undefined) found.push(`${name}, ${where}: ${shown} ${wrong}`)
      }
    }
  }
  return found
}

const outOfReach: Driver<'leases' | 'registry' | 'records' | 'queues'> = {
  name: 'out of reach',
  offers: { leases: true, registry: true, records: true, queues: true },
  open: () => Promise.reject(new UnavailableError('a store was touched')),
}

describe('hostile input', () => {
  it('every function that users can reach is on the list', async () => {
    // Loading takes real time, which does not pass in a world.
    const names = await exported()
    await withNode(async ({ node }) => {
      const { calls, objects, harmless } = publicApi(node, new DatabaseSync(':memory:'))
      const methods = Object.entries(objects).flatMap(([name, object]) =>
        functionsOf(object).map((method) => `${name}.${method}`),
      )
      const missing = [...names, ...methods].filter(
        (name) => !(name in calls) && !harmless.includes(name.replace(/^.*\./, '')),
      )
      expect(missing).toEqual([])
    })()
  })

  it(
    'is refused with a typed error before a store is touched',
    withNode(
      async ({ node }) => {
        const wrong = await complaints(
          node,
          publicApi(node, new DatabaseSync(':memory:')),
          ({ legal }, value) => {
            return !legal.includes(value)
          },
        )
        expect(wrong).toEqual([])
      },
      { otherwise: outOfReach },
    ),
  )

  it('works where it is legal', async () => {
    const db = new DatabaseSync(':memory:')
    let wrong: readonly string[] | undefined
    // A world that fails runs again, and would find the tables of its first run. So it is checked from outside.
    await withNode(
      async ({ node }) => {
        const api = publicApi(node, db)
        await node.start()
        wrong = await complaints(node, api, ({ legal }, value) => legal.includes(value))
      },
      { database: sqlite(db as never) },
    )()
    expect(wrong).toEqual([])
  })
})
