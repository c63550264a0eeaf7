import { expect, it } from 'vitest'
import { toHex } from '../../../src/core/runtime/bytes.ts'
import { sha256Hex } from '../../../src/core/runtime/sha256.ts'

it('takes text as UTF-8, with U+FFFD for a lone surrogate, as stored digests do', () => {
  expect(toHex('é\ud800')).toBe('c3a9efbfbd')
  expect(sha256Hex('é\ud800')).toBe(sha256Hex(Buffer.from('c3a9efbfbd', 'hex')))
})
