/** The table that reads replies. */
import { gzipSync } from 'node:zlib'
import { expect, it } from 'vitest'
import { type ReplyContext, readReply } from '../../../../src/features/transactions/remote/reply.ts'
import { fromBody } from '../../../../src/features/transactions/remote/wire.ts'

const context = {
  address: 'stock',
  isMessage: false,
  inspectsBody: true,
  wallMs: 0,
  secrets: () => [],
}
const done = (result?: unknown) => ({ status: 'done', result })
const refused = (reason = 'stock refused', more = {}) => ({ status: 'refused', reason, ...more })
const ongoing = { status: 'ongoing' }
const unknown = (status: number, more = {}) => ({ outcome: 'unknown', status, ...more })
const branch = { 'holdfast-wire': '1' }
const page = '<!-- app -->\n<!DOCTYPE html>\n<html lang="en"></html>'
const message = { isMessage: true }
const optedOut = { inspectsBody: false }

type Row = [number, string | Uint8Array, object, Record<string, string>?, Partial<ReplyContext>?]

const rows: Row[] = [
  [200, '', done()],
  [200, '{"a":1}', done({ a: 1 })],
  [200, 'SUCCESS', done(), { 'content-type': 'text/html' }],
  [200, 'FAILURE\n', refused('FAILURE')],
  [200, 'ONGOING', ongoing],
  [200, '{"dtm_result": "FAILURE", "a": NaN}', refused('{"dtm_result": "FAILURE", "a": NaN}')],
  [200, 'Deprecated: strlen(null)\n{"dtm_result":"ONGOING"}', ongoing],
  [200, '{"dtm_result": "SUCCESS", "last": "FAILURE", "a": NaN}', done()],
  [200, '"FAILURE"', refused('FAILURE')],
  [200, '{"dtmResult":"FAILURE"}', refused()],
  [200, '{"data":[{"dtm_result":"FAILURE"}]}', refused()],
  [200, '["FAILURE","ONGOING"]', done(['FAILURE', 'ONGOING'])],
  [200, '{"last":{"status":"FAILURE"}}', done({ last: { status: 'FAILURE' } })],
  [200, '{"data":{"DtmResult":"ONGOING"}}', ongoing],
  [
    200,
    '{"dtm_result":"SUCCESS","last":{"dtm_result":"FAILURE"}}',
    done({ dtm_result: 'SUCCESS', last: { dtm_result: 'FAILURE' } }),
  ],
  [200, '[{"dtm_result":"FAILURE"},{"dtm_result":"SUCCESS"}]', unknown(200)],
  [200, '{"FAILURE" :0,"a":"no \\"FAILURE"}', done({ FAILURE: 0, a: 'no "FAILURE' })],
  [200, '"\\u0046AILURE"', done('FAILURE')],
  [200, '"FAILURE"', done('FAILURE'), branch],
  [200, '"FAILURE"', done('FAILURE'), {}, optedOut],
  [200, '{"dtm_result":"FAILURE"}', refused(), {}, optedOut],
  [500, '{"code":"FAILURE"}', unknown(500)],
  [200, page, unknown(200)],
  [200, page, unknown(200), {}, message],
  [200, page, done(), {}, optedOut],
  [200, '<result>ok</result>', done()],
  [200, gzipSync('{}'), unknown(200), { 'content-encoding': 'gzip' }],
  [
    200,
    '[1879234567890123457,-9007199254740993]',
    done(['1879234567890123457', '-9007199254740993']),
  ],
  [
    200,
    '[9007199254740991,0.12345678901234567,1e21]',
    done([2 ** 53 - 1, 0.123_456_789_012_345_66, 1e21]),
  ],
  [200, '100000000000000000000', done(1e20), branch],
  [200, '', { ...done(), databaseId: 'abc' }, { 'holdfast-database': 'abc' }],
  ...[201, 202, 204].flatMap((status): Row[] => [
    [status, '', unknown(status)],
    [status, '', done(), {}, message],
  ]),
  [201, '{"result":"FAILURE"}', done({ result: 'FAILURE' }), {}, message],
  [409, '{"message":"no","details":{"left":1}}', refused('no', { details: { left: 1 } })],
  [409, '', refused(undefined, { isFinal: true }), { 'holdfast-refusal': 'final' }],
  [409, '', refused(undefined, { isInDoubt: true }), { 'holdfast-refusal': 'in-doubt' }],
  [425, '', ongoing],
  [425, '', { ...ongoing, state: 'committed' }, { 'holdfast-state': 'committed' }],
  [425, '', ongoing, { 'holdfast-state': 'newer' }],
  ...[400, 413, 415, 422].map(
    (status): Row => [status, '', unknown(status, { rejectedWith: status })],
  ),
  ...[302, 401, 404, 429, 502, 503].map((status): Row => [status, '', unknown(status)]),
  [
    405,
    '',
    { outcome: 'not-applied', status: 405, rejectedWith: 405 },
    { 'holdfast-outcome': 'not-applied' },
  ],
  [429, '', unknown(429, { retryAfterMs: 3_000 }), { 'retry-after': '3' }],
  [
    503,
    '',
    unknown(503, { retryAfterMs: 9_000 }),
    { 'retry-after': new Date(9_000).toUTCString() },
  ],
  [503, '', unknown(503, { retryAfterMs: 1_000 }), { 'retry-after': '0' }],
  [500, '', unknown(500), { 'retry-after': '3' }],
]

it.each(rows)('reads %i %j (%#)', (...[status, text, expected, headers = {}, more]) => {
  const reply = readReply({ status, headers, body: Buffer.from(text) }, { ...context, ...more })
  const read = reply instanceof Error ? { outcome: reply.outcome, ...reply.details } : reply
  expect(read).toEqual(expected)
})

it('keeps the digits of an integer, and leaves strings alone', () => {
  const text = '{"a\\\\":1879234567890123457,"b":"x\\" 1879234567890123457"}'
  expect(fromBody(text, true)).toEqual({
    'a\\': '1879234567890123457',
    b: 'x" 1879234567890123457',
  })
})
