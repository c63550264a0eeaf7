import { expect, it, vi } from 'vitest'
import {
  decodeMessages,
  encodeMessage,
} from '../../../src/adapters/stores/socket-io/message-text.ts'

it('encodes Buffers at any depth without expanding them into arrays', () => {
  const bytes = Buffer.from('..file').subarray(2)
  const toJson = vi.spyOn(bytes, 'toJSON')
  const message = {
    data: [bytes, { nested: { bytes, text: '\u0001a' } }, { toJSON: () => [bytes] }],
  }
  const text = encodeMessage(message)
  expect(toJson).not.toHaveBeenCalled()
  expect(decodeMessages(`[${text}]`)).toEqual([
    {
      data: [
        Buffer.from('file'),
        { nested: { bytes: Buffer.from('file'), text: '\u0001a' } },
        [Buffer.from('file')],
      ],
    },
  ])
})

it('reports a cycle beside a Buffer', () => {
  const message = { bytes: Buffer.alloc(1), self: {} }
  message.self = message
  expect(() => encodeMessage(message)).toThrow('circular')
})
