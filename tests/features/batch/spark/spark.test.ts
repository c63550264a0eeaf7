import { expect, it } from 'vitest'
import {
  integer,
  nested,
  parseFields,
  text,
} from '../../../../src/core/runtime/framing/protobuf.ts'
import { createMessageDecoder } from '../../../../src/features/batch/spark/grpc-channel.ts'
import { spark } from '../../../../src/features/batch/spark/spark.ts'
import {
  CallFailure,
  translateSparkError,
} from '../../../../src/features/batch/spark/spark-errors.ts'
import { needsTls, parseSparkUrl } from '../../../../src/features/batch/spark/spark-url.ts'

it('SQL-8: a connection string gives the address, the session and further headers', () => {
  expect(parseSparkUrl('sc://Spark')).toMatchObject({ address: 'spark:15002', useSsl: false })
  expect(
    parseSparkUrl('sc://[::1]:443/;use_ssl=TRUE;token=a%3Bb==;user_id=ann;X-Cluster-Id=7;'),
  ).toMatchObject({
    address: '[::1]:443',
    useSsl: true,
    token: 'a;b==',
    userId: 'ann',
    headers: { 'x-cluster-id': '7' },
  })
})

it('SQL-8: a token never leaves the machine without TLS', () => {
  const urls = ['sc://spark/;use_ssl=false', 'sc://localhost.example', 'sc://127.0.0.1']
  expect(urls.map((url) => needsTls(parseSparkUrl(url), true))).toEqual([true, true, false])
})

it.each([
  ['spark://host/;token=hunter2', 'is malformed'],
  ['sc://host/path;token=hunter2', 'is malformed'],
  ['sc://host:70000', 'is malformed'],
  ['sc://user:hunter2@host', 'is malformed'],
  ['sc://host/;hunter2', 'bad parameter 1'],
  ['sc://host/;token=hunter2%', 'bad % in token'],
  ['sc://host/;token=hunter2%0D%0Aa:b', 'bad token'],
  ['sc://host/;TOKEN=hunter2', 'expected token'],
  ['sc://host/;use_ssl=yes', 'bad use_ssl'],
  ['sc://host/;session_id=1', 'expected a UUID'],
  ['sc://host/;te=x', 'reserves'],
])('SQL-8: refuses %s without showing it', (url, message) => {
  expect(() => spark(url)).toThrow(message)
  expect(() => spark(url)).not.toThrow('hunter2')
})

it('SQL-6: refuses a program name that the shell would expand', () => {
  expect(() => spark('sc://host', { executorNode: 'node"; "$x' })).toThrow('executorNode')
})

it('encodes the examples of the protobuf specification, and refuses a cut message', () => {
  const message = nested(3, integer(1, 150))
  expect(Buffer.from(message).toString('hex')).toBe('1a03089601')
  expect(Buffer.from(integer(1, -2)).toString('hex')).toBe('08feffffffffffffffff01')
  expect(parseFields(message).messages(3)[0]?.count(1)).toBe(150)
  expect(() => parseFields(message.subarray(0, 4))).toThrow('malformed')
})

it('finds gRPC messages in chunks of any size, and refuses a large one by its prefix', () => {
  const bytes = Buffer.from('0000000002aabb00000000000000000001cc', 'hex')
  for (let size = 1; size <= bytes.length; size++) {
    const take = createMessageDecoder(2)
    const messages: Uint8Array[] = []
    for (let at = 0; at < bytes.length; at += size)
      messages.push(...take(bytes.subarray(at, at + size)))
    expect(messages.map((one) => Buffer.from(one).toString('hex'))).toEqual(['aabb', '', 'cc'])
  }
  expect(() => [...createMessageDecoder(1)(bytes.subarray(0, 5))]).toThrow('grpc_max_message_size')
})

const analysis = { classes: '["org.apache.spark.sql.AnalysisException"]', sqlState: '42P01' }

it.each([
  [13, analysis, 'none', 'invalid'],
  [13, analysis, 'write', 'invalid'],
  [13, analysis, 'script', 'unknown'],
  [13, { sqlState: '22018' }, 'none', 'invalid'],
  [13, { sqlState: '22018' }, 'write', 'unknown'],
  [13, { errorClass: 'INVALID_HANDLE.OPERATION_NOT_FOUND' }, 'none', 'not-applied'],
  [13, { errorClass: 'INVALID_HANDLE.OPERATION_NOT_FOUND' }, 'write', 'unknown'],
  [14, {}, 'none', 'not-applied'],
  [16, {}, 'none', 'invalid'],
  [16, {}, 'write', 'unknown'],
] as const)(
  'SQL-3: status %i with %j and the effects "%s" is %s',
  (code, info, effects, outcome) => {
    const entries = Object.entries(info).map(([key, value]) =>
      nested(3, text(1, key), text(2, value)),
    )
    const details = nested(
      3,
      text(1, 'type.googleapis.com/google.rpc.ErrorInfo'),
      nested(2, ...entries),
    )
    const failure = new CallFailure(code, 'no', { details })
    expect(translateSparkError(failure, 'host:1', effects)).toMatchObject({
      outcome,
      cause: failure,
    })
  },
)
