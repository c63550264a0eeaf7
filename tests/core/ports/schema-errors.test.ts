import { inspect } from 'node:util'
import { type } from 'arktype'
import { type as type2 } from 'arktype-2'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { z as z3 } from 'zod/v3'
import { parseWith } from '../../../src/core/values/schema.ts'

const secret = 'Xq7-plover "Jw4"'
const schemaOf = (validate) => ({ '~standard': { version: 1, vendor: 'unknown', validate } })
const rejecting = (describe) =>
  schemaOf((value) => ({ issues: [{ message: describe(value), path: ['pin'] }] }))

async function rejectionOf(schema, value) {
  const error = await parseWith(schema, value, 'the form').catch((thrown) => thrown)
  expect(error).toMatchObject({ code: 'schema-mismatch', outcome: 'invalid' })
  expect(inspect(error, { depth: 9, showHidden: true })).not.toMatch(/xq7|plover|jw4|90210/i)
  return error
}

const ofArktype = (define) => [
  ['a union', define({ pin: "'red' | 'blue'" }), /"blue" or "red"|"red" or "blue"/],
  ['several rules', define({ pin: define('string.email').and(/^\d/) }), /email|\\d/],
  ['a parser', define({ pin: 'string.json.parse' }), /a JSON string/],
  [
    'a predicate',
    define({ pin: define('string').narrow((pin, context) => context.mustBe(`not ${pin}`)) }),
    /is not valid/,
  ],
]

const rules = {
  'zod 4': [
    ['a type', z.object({ pin: z.number() }), /expected number/],
    ['a refinement', z.object({ pin: z.string().refine(() => false, 'is too weak') }), /too weak/],
    [
      'a message with the input',
      z.object({ pin: z.string().min(40, { error: ({ input }) => `${input} is short` }) }),
      /at least 40 characters/,
    ],
  ],
  'zod 3': [
    ['an enum', z3.object({ pin: z3.enum(['red', 'blue']) }), /one of "red", "blue"/],
    ['a format', z3.object({ pin: z3.string().email() }), /email/],
  ],
  valibot: [
    ['a type', v.object({ pin: v.number() }), /expected number, received a string/],
    ['a format', v.object({ pin: v.pipe(v.string(), v.email()) }), /a valid email/],
    ['a prefix', v.object({ pin: v.pipe(v.string(), v.startsWith('abc')) }), /starts with "abc"/],
    ['a message', v.object({ pin: v.pipe(v.string(), v.email('needs an @')) }), /needs an @/],
    [
      'a transform',
      v.object({
        pin: v.pipe(
          v.string(),
          v.transform(() => 90210),
          v.maxValue(5),
        ),
      }),
      /<=5/,
    ],
  ],
  'arktype 2': ofArktype(type2),
  'arktype 3': ofArktype(type),
  'another vendor': [
    ['a plain message', rejecting(() => 'must be four digits'), /must be four digits/],
    ['the value', rejecting(({ pin }) => `got ${pin}`), /is not valid/],
    ['a changed piece', rejecting(({ pin }) => `${pin.toUpperCase().slice(0, 10)}…`), /not valid/],
    ['another member', rejecting(({ zip }) => `differs from ${zip}`), /is not valid/],
    ['the whole input', rejecting(JSON.stringify), /is not valid/],
  ],
}

describe.each(Object.entries(rules))('an issue of %s', (_, cases) => {
  it.each(cases)('names the path and the rule, but not the value: %s', async (_, schema, rule) => {
    const { message, details } = await rejectionOf(schema, { pin: secret, zip: 90210 })
    expect(details.issues[0]).toMatch(/^pin: /)
    expect(details.issues[0]).toMatch(rule)
    expect(message).toBe(`the form does not match its schema: ${details.issues[0]}`)
  })
})

it('does not quote a short value, or one that is too large to search', async () => {
  const quoting = rejecting(({ pin }) => `got ${[pin].flat().at(-1)}`)
  expect((await rejectionOf(quoting, { pin: 731 })).message).not.toContain('731')
  await rejectionOf(quoting, { pin: [...Array(9_000).keys(), secret] })
})

it('lists the choices of a value that differs only in case', async () => {
  for (const schema of [z.enum(['paid']), z3.enum(['paid']), v.picklist(['paid']), type2("'paid'")])
    expect((await rejectionOf(schema, 'PAID')).message).toMatch(/"paid", received a string$/)
})

it.each([
  ['its own error', ({ pin }) => Promise.reject(new RangeError(`${pin} is unknown`)), 'RangeError'],
  ['a parser', ({ pin }) => JSON.parse(pin), 'SyntaxError'],
  ['a property', ({ pin }) => new URL(pin), 'TypeError'],
])('keeps only the name and stack of a thrown quotation: %s', async (_, validate, name) => {
  const { cause } = await rejectionOf(schemaOf(validate), { pin: secret })
  expect(cause).toMatchObject({ name, stack: expect.stringContaining('schema-errors.test') })
})

it('keeps what a schema throws without the value as the cause', async () => {
  const thrown = new Error('the list of banned words is not loaded')
  const error = await rejectionOf(
    schemaOf(() => Promise.reject(thrown)),
    { pin: secret },
  )
  expect(error.cause).toBe(thrown)
  expect(error.message).toContain(thrown.message)
})
