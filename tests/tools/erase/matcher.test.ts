import { brotliCompressSync, deflateSync, gzipSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { Matcher } from '../../../src/tools/erase/matching/matcher.ts'

const email = 'ann@example.com'
const base64 = (bytes: string | Uint8Array) => Buffer.from(bytes).toString('base64')

test.each([
  [
    email,
    [
      'to ann@example.com.',
      'user:Ann@Example.com/1',
      '邮箱ann@example.com。',
      "'ann@example.com'",
      'ann@example.com-1',
    ],
  ],
  [
    '13800138000',
    ['{"phone":13800138000}', 'order-13800138000', '电话13800138000转1', 'tel_13800138000'],
  ],
  ['张三', ['收件人张三的地址', '"\\u5f20\\u4e09"', encodeURIComponent('张三')]],
  ['朝阳区建国路88号', ['北京市朝阳区建国路88号3层']],
  ['José Li', ['Jose\u0301 Li', 'name=Jos%C3%A9+Li&a=1']],
  ['12345678901234567891', ['{"id":12345678901234567891}']],
  ['DOMAIN\\nick', ['DOMAIN\\nick', JSON.stringify(['DOMAIN\\nick'])]],
])('finds %s', (value, texts) => {
  expect(texts.filter((text) => !new Matcher([value]).finds(text))).toEqual([])
})

test.each([
  [
    email,
    [
      'joann@example.com',
      'jo.ann@example.com',
      'jo-ann@example.com',
      'ann@example.com.cn',
      'ann@example.community',
      'ann@exampleXcom',
      '"\\u00e9ann@example.com"',
    ],
  ],
  ['13800138000', ['8613800138000', '138001380001', '0.13800138000', 'a13800138000']],
  ['555-0100', ['1-555-0100', '555-0100-2']],
  ['ann', ['anna', 'ann_lee', '"ann\\u00e9"', 'Ann']],
  ['建国路88', ['建国路888号']],
  ['42', [base64(Uint8Array.of(0xff, 0x34, 0x32, 0xff, 0xfe, 0x80))]],
])('does not take a longer token for %s', (value, texts) => {
  expect(texts.filter((text) => new Matcher([value]).finds(text))).toEqual([])
})

test.each(
  Object.entries({
    'nested JSON': JSON.stringify({ a: JSON.stringify({ b: `line\n${email}` }) }),
    'a name of a member': JSON.stringify({ [email]: 1 }),
    'JSON in an error': `refused: ${JSON.stringify({ to: `\t${email}` })}`,
    'a URL': `https://shop.test/?to=${encodeURIComponent(email)}`,
    'binary bytes': `holdfast-base64:${base64(`\0\x0f${email}\0`)}`,
    'the JSON of a Buffer': JSON.stringify(Buffer.from(email)),
    'a JSON Web Token': `Bearer e30.${Buffer.from(JSON.stringify({ email })).toString('base64url')}.c2ln`,
    gzip: JSON.stringify({ body: base64(gzipSync(email)) }),
    deflate: JSON.stringify({ body: base64(deflateSync(email)) }),
    Brotli: JSON.stringify({
      'content-encoding': 'br',
      body: base64(brotliCompressSync(email.repeat(9).replaceAll('com', 'com '))),
    }),
  }),
)('finds a value in %s', (_, text) => {
  expect(new Matcher(['bob@example.com', email]).search(text)).toBe('found')
})

test('what is too large to decompress is not called clean', () => {
  const bomb = base64(gzipSync(Buffer.alloc(33 * 2 ** 20), { level: 1 }))
  expect(new Matcher([email]).search(bomb)).toBe('unreadable')
})
