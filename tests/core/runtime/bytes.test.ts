import { expect, it } from 'vitest'
import { fromBase64, toBase64, toHex } from '../../../src/core/runtime/bytes.ts'
import { sha256Hex } from '../../../src/core/runtime/sha256.ts'

it('converts more bytes than a call takes arguments, as Node does', () => {
  const bytes = Uint8Array.from({ length: 200_000 }, (_, at) => at * 7)
  expect(toHex(bytes)).toBe(Buffer.from(bytes).toString('hex'))
  expect(toBase64(bytes)).toBe(Buffer.from(bytes).toString('base64'))
  expect(Buffer.compare(fromBase64(toBase64(bytes)), bytes)).toBe(0)
})

it('takes text as UTF-8, with U+FFFD for a lone surrogate, as stored digests do', () => {
  expect(toHex('é\ud800')).toBe('c3a9efbfbd')
  expect(sha256Hex('é\ud800')).toBe(sha256Hex(Buffer.from('c3a9efbfbd', 'hex')))
})
