import { expect, it } from 'vitest'
import { readBody } from '../../../../src/core/runtime/http/bounded-body.ts'

it('joins the chunks of a body at the limit', async () => {
  const bytes = await readBody(['a', Uint8Array.of(98), '', 'cdé'], 6)
  expect(new TextDecoder().decode(bytes as Uint8Array)).toBe('abcdé')
})

it('stops at the first byte over the limit, or at the header', async () => {
  let count = 0
  function* bytes() {
    for (count = 1; count < 100; count += 1) yield 'x'
  }
  expect([await readBody(bytes(), 6, '7'), count]).toEqual(['too-large', 0])
  expect([await readBody(bytes(), 6, '1'), count]).toEqual(['too-large', 7])
})
