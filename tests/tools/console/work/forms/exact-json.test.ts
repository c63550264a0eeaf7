import { expect, it } from 'vitest'
import { parseExactJson } from '../../../../../src/tools/console/work/forms/exact-json.ts'

it.each(['9007199254740993', '{"a":[-3544790567247868102]}', '9'.repeat(400)])(
  'refuses an integer that would change: %#',
  (text) => expect(() => parseExactJson(text)).toThrow(/would be rounded/),
)

it.each([
  '9007199254740992',
  '3544790567247868000',
  '0.23456789012345678901',
  '["\\"3544790567247868102", {"$bigint":"3544790567247868102"}]',
])('takes %s', (text) => expect(parseExactJson(text)).toEqual(JSON.parse(text)))
