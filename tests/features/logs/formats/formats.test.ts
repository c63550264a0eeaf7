import { expect, it } from 'vitest'
import { encodingOf, utf8 } from '../../../../src/core/runtime/reading/encoding.ts'
import { loadTimeZone } from '../../../../src/core/runtime/text/time-zone.ts'
import {
  firstPendingPosition,
  lineReader,
  splitEntries,
} from '../../../../src/features/logs/formats/entries.ts'
import { parseLine } from '../../../../src/features/logs/line-parser.ts'

const json = JSON.stringify
const stamp = '2025-07-01T10:00:01Z'
const atMs = Date.parse(stamp)
const berlin = { zone: loadTimeZone('Europe/Berlin'), nowMs: Date.parse('2026-01-05') }
const docker = (log) => json({ log, stream: 'stdout', time: stamp })

it.each([
  ['error', `${stamp} stderr F ${json({ level: 50, msg: 'no stock' })}`],
  ['info', `${stamp} stdout F ${json({ level: 'info', msg: 'ERROR count is 0' })}`],
  ['warn', docker('WARN no stock\n')],
  ['error', '\x1b[31m[Nest] 7  - \x1b[39m07/01/2025, 12:00:01 PM \x1b[31m  ERROR\x1b[39m [Pay] no'],
  ['info', '[Nest] 7  - 07/01/2025, 12:00:01 PM     LOG [Pay] error: none'],
  ['warn', '2025-07-01 12:00:01,000 - shop - WARNING - no stock'],
  ['error', '2025-07-01T12:00:01.000+02:00 ERROR 7 --- [main] shop.Pay : no stock'],
  ['error', '2025/07/01 12:00:01 [crit] 7#7: *1 connect() failed'],
  ['error', '[Tue Jul 01 12:00:01.000000 2025] [core:error] [pid 7] no stock'],
  ['info', '2001:db8:0:0:0:0:0:1 - ann [01/Jul/2025:12:00:01 +0200] "GET /a?ERROR: HTTP/1.1" 200'],
  ['error', `<27>1 ${stamp} web shop 7 - - no stock`],
  ['warn', '<12>Jul  1 12:00:01 web shop[7]: no stock'],
  ['warn', 'W0701 12:00:01.000000       1 pay.go:12] no stock'],
  ['debug', `time="${stamp}" level=debug msg="an error is unlikely"`],
  ['error', `${stamp}\terror\tpay.go:12\tno stock`],
  ['info', `${stamp} finished without an error today`],
  ['error', '2025-07-01 10:00:01.000 UTC [7] FATAL:  too many connections'],
  ['error', '[2025-07-01 12:00:01] production.CRITICAL: no stock'],
  ['error', '[2025-07-01 12:00:01,000: ERROR/ForkPoolWorker-1] no stock'],
  ['error', '2025-07-01 12:00:01 [error    ] no stock'],
  ['warn', '[Nest] 7  - 01.07.2025, 12:00:01    WARN [Pay] no stock'],
  ['error', `${stamp} ${json({ level: 50 })}`],
  ['error', `[pod/shop-7/app] ${stamp} ${json({ level: 50 })}`],
  ['error', `shop-1  | ${json({ level: 50, time: atMs })}`],
  ['error', `Jul  1 12:00:01 web shop[7]: ${json({ level: 50 })}`],
  ['error', `${stamp} web shop[7]: ${json({ level: 50 })}`],
  ['info', `${stamp} got reply: ${json({ level: 50 })}`],
  ['warn', json({ level: 'WARN', instant: { epochSecond: atMs / 1_000, nanoOfSecond: 0 } })],
  ['warn', json({ level: 300, datetime: stamp })],
  ['error', json({ PRIORITY: '3', __REALTIME_TIMESTAMP: `${atMs}000`, MESSAGE: 'no stock' })],
  ['error', json({ log: { level: 'ERROR' }, '@timestamp': stamp })],
  ['warn', json({ levelname: 'WARNING', asctime: '2025-07-01 12:00:01,000' })],
])('reads the level %s and the time of %j', (level, raw) => {
  expect(parseLine(raw, berlin)).toMatchObject({ level, atMs })
})

it('does not guess a time zone, or take a time from the message', () => {
  expect(parseLine('2025-07-01 12:00:01 ERROR no stock').atMs).toBeUndefined()
  expect(parseLine(`the certificate of the bank expired on ${stamp}`).atMs).toBeUndefined()
})

const utf16 = await encodingOf(Uint8Array.of(0xff, 0xfe))

function raws(content, encoding = utf8) {
  const bytes = Buffer.from(content)
  const reader = lineReader(encoding)
  return splitEntries(reader, bytes, reader.ends(bytes)).map(({ raw }) => raw)
}

const python =
  'Traceback (most recent call last):\n  File "a.py", line 3\n    pay()\nshop.Declined: no'
const entries = {
  Java: [
    `${stamp} ERROR no\njava.io.IOException: a\n\tat A.b(A.java:3)\nCaused by: B: c\n\t... 3 more`,
    `${stamp} INFO next`,
  ],
  'Spring Boot': [
    `${stamp} ERROR no\n\na.SqlException: a\nselect 1\n\tat A.b(A.java:3)\nCaused by: B: c\nd\n\tat A.c(A.java:4)`,
    'printed',
    `${stamp} ERROR no\na.SqlException: without frames`,
    `${stamp} INFO next`,
  ],
  Python: [
    `ERROR:root:no\n${python}\n\nDuring handling of the above exception, another exception occurred:\n\n${python}`,
    'INFO:root:next',
    python,
    'INFO:root:last',
  ],
  Node: ["Error: a\n    at pay (a.js:1:1) {\n  code: 'E'\n}", 'Error: b', 'TypeError: c'],
  Go: ['panic: no\n\ngoroutine 1 [running]:\nmain.main()\n\t/a.go:3 +0x1d', 'next'],
  'Go after a signal': [
    'panic: nil\n[signal SIGSEGV: segmentation violation]\n\ngoroutine 1 [running]:\nmain.f()\n\t/a.go:3',
    'next',
  ],
  'pm2 with times': [
    '2025-07-01T12:00:01: Error: a\n2025-07-01T12:00:01:     at pay (a.js:1:1)',
    '2025-07-01 12:00 +08:00: Error: b\n2025-07-01 12:00 +08:00:     at pay (a.js:1:1)',
    '2025-07-01T12:00:01: at last',
  ],
  'aligned levels': [' INFO a', 'ERROR b', ' WARN c'],
  'indented lines': [' a', ' b'],
}

it.each(Object.entries(entries))('keeps the entries of %s together and apart', (_, expected) => {
  const lines = expected.join('\n').split('\n')
  for (const end of ['\n', '\r\n', '\r']) expect(raws(lines.join(end) + end)).toEqual(expected)
  expect(raws(Buffer.from(`\uFEFF${lines.join('\r\n')}\r\n`, 'utf16le'), utf16)).toEqual(expected)
  for (const wrap of [(line) => `${stamp} stdout F ${line}`, (line) => docker(`${line}\n`)]) {
    const texts = raws(`${lines.map(wrap).join('\n')}\n`).map((raw) => parseLine(raw).text)
    expect(texts).toEqual(expected)
  }
})

it('joins a line that the container runtime has cut', () => {
  const whole = json({ level: 50, msg: 'x'.repeat(20_000) })
  const [start, end] = [whole.slice(0, 16_384), whole.slice(16_384)]
  for (const text of [
    `${stamp} stdout P ${start}\n${stamp} stdout F ${end}\n`,
    `${docker(start)}\n${docker(`${end}\n`)}\n`,
  ]) {
    expect(raws(text).map((raw) => parseLine(raw).level)).toEqual(['error'])
  }
})

it('joins a cut line and a trace across the lines of the other stream', () => {
  const lines = [
    `${stamp} stdout P {"level":50,"msg":"no`,
    `${stamp} stderr F Traceback (most recent call last):`,
    `${stamp} stdout F  stock"}`,
    `${stamp} stderr F   File "a.py", line 3`,
    `${stamp} stdout F GET /health`,
    `${stamp} stderr F KeyError: 1`,
    '2025-07-01T10:00:09Z stdout F GET /orders',
    '2025-07-01T10:00:09Z stderr F   much later',
  ]
  expect(raws(`${lines.join('\n')}\n`).map((raw) => parseLine(raw).text)).toEqual([
    'no stock',
    'Traceback (most recent call last):\n  File "a.py", line 3\nKeyError: 1',
    'GET /health',
    'GET /orders',
    '  much later',
  ])

  // Wherever a read ends, the entries before the held position and those after it are the same entries.
  for (let count = 1; count <= lines.length; count++) {
    const text = `${lines.join('\n')}\n`
    const bytes = Buffer.from(`${lines.slice(0, count).join('\n')}\n`)
    const reader = lineReader(utf8)
    const cutoff = firstPendingPosition(splitEntries(reader, bytes, reader.ends(bytes)), true)
    expect([...raws(text.slice(0, cutoff)), ...raws(text.slice(cutoff))]).toEqual(raws(text))
  }
})

const red = (text: string): string => `\x1b[1;31m${text}\x1b[0m`
const traceId = 'ab'.repeat(16)
const plain = (text: string): string => text
const winston = (paint: typeof red): string =>
  json({
    level: paint('warn'),
    time: paint(stamp),
    msg: `C:\\${paint('sto')}ck`,
    trace: paint(traceId),
  })

it.each<[string, (paint: typeof red) => string]>([
  ['JSON', winston],
  ['JSON from Docker', (paint) => docker(`${winston(paint)}\n`)],
  ['JSON from Compose', (paint) => `shop-1  | ${winston(paint)}`],
  ['JSON within JSON', (paint) => json({ level: 40, msg: winston(paint) })],
  ['logfmt', (paint) => `level=warn msg="${paint('stock').replaceAll('\x1b', '\\x1b')}"`],
  ['rsyslog', (paint) => `${stamp} web shop[7]: ${paint('WARN').replaceAll('\x1b', '#033')} no`],
])('reads coloured %s as if it had no colours', (_, line) => {
  expect(raws(`${line(red)}\n`)).toEqual([line(plain)])
  expect(parseLine(line(red))).toEqual({ ...parseLine(line(plain)), level: 'warn' })
})

it('removes escaped links, colours in the bytes of journald, and a colour code that was cut', () => {
  const link = json({ msg: '\x1b]8;;file:///a\x1b\\stock\x1b]8;;\x07\x1b(B\x1b[K' })
  expect(parseLine(link).text).toBe('stock')
  const journal = json({ __REALTIME_TIMESTAMP: '1', MESSAGE: [...Buffer.from(red('Müller'))] })
  expect(parseLine(journal).text).toBe('Müller')
  expect(raws(`${stamp} stdout P no \x1b[3\n${stamp} stdout F 1mstock\n`)).toEqual([
    `${stamp} stdout F no stock`,
  ])
})

it.each(['0001-01-01T00:00:00Z', '1970-01-01T00:00:00Z', '2300-01-01T00:00:00Z', 9_999_999_999])(
  'does not take the placeholder %s for the time of a line',
  (time) => {
    expect(parseLine(`${time} no stock`).atMs).toBeUndefined()
    expect(parseLine(json({ time, ts: stamp })).atMs).toBe(atMs)
  },
)
