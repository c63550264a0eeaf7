import { expect, it } from 'vitest'
import { InvalidArgumentError, refuse } from '../../../src/core/errors/errors.ts'
import { redact } from '../../../src/core/errors/redact.ts'

it.each([
  ['postgres://app:s3cret@db:5432/shop', 'postgres://app:***@db:5432/shop'],
  ['redis://:s3cret@cache', 'redis://:***@cache'],
  ['got "amqp://app:p@ss/w#rd@broker/vhost" here', 'got "amqp://app:***@broker/vhost" here'],
  [
    'Headers.append: "s3"cret\nx" is an invalid header value.',
    'Headers.append: "***" is an invalid header value.',
  ],
  ['登录失败，密码：s3cret，请重试', '登录失败，密码：***，请重试'],
  ['{"数据库密码": "s3 cret"}', '{"数据库密码": "***"}'],
  ['密钥=s3cret 令牌: abc123', '密钥=*** 令牌: ***'],
  ['密码：不能为空，password：s3cret', '密码：不能为空，password：***'],
  ['mysql://app:12345@db', 'mysql://app:***@db'],
  ['nats://s3cret@broker:4222', 'nats://***@broker:4222'],
  [
    'https://api.test/v1?id=7&access_token=s3cret&x=1',
    'https://api.test/v1?id=7&access_token=***&x=1',
  ],
  ['https://s3.test/a?X-Amz-Signature=abc123', 'https://s3.test/a?X-Amz-Signature=***'],
  ["host=db password='s3 cret' user=app", 'host=db password=*** user=app'],
  ['Server=db;Pwd=s3cret;', 'Server=db;Pwd=***;'],
  ['{"user":"app","password":"s3cret"}', '{"user":"app","password":"***"}'],
  ["{ apiKey: 's3cret' }", "{ apiKey: '***' }"],
  ['Authorization: Bearer sk_live_0123456789', 'Authorization: Bearer ***'],
  ['authorization: Basic dXNlcjpwYXNz', 'authorization: Basic ***'],
  ['bad eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiIxIn0.c2ln token', 'bad *** token'],
  ['key -----BEGIN PRIVATE KEY-----\nMIIEvQ==\n-----END', 'key ***-----END'],
  ['x-api-key: Tr0ub4dor', 'x-api-key: ***'],
  ['login failed, password: letmein', 'login failed, password: ***'],
  ['user: ann\npassword: letmein\nport: 5', 'user: ann\npassword: ***\nport: 5'],
  ['{User:ann Password:Tr0ub4dor}', '{User:ann Password:***}'],
  ['password: letmein for user ann', 'password: *** for user ann'],
  ['password: let,me;in, port: 25', 'password: ***, port: 25'],
  ['client_secret: swordfish', 'client_secret: ***'],
  ["{ auth: 'ann:letmein' }", "{ auth: '***' }"],
  ['ann:letmein@tcp(db:3306)/shop', 'ann:***@tcp(db:3306)/shop'],
  ['SMTP_PASS=letmein', 'SMTP_PASS=***'],
  ["{ dbPass: 'letmein' }", "{ dbPass: '***' }"],
  ['password = "let me in"', 'password = "***"'],
  ['secret_key = Tr0ub4dor', 'secret_key = ***'],
  ["Map(1) { 'token' => 'abc' }", "Map(1) { 'token' => '***' }"],
  ['{"passcode":731902}', '{"passcode":***}'],
  ['{"password":"a\\"b"}', '{"password":"***"}'],
  ['"{\\"password\\":\\"letmein\\"}"', '"{\\"password\\":\\"***\\"}"'],
  ['Command failed: dump --password Tr0ub4dor --all', 'Command failed: dump --password *** --all'],
  ['curl -u ann:letmein host', 'curl -u ann:*** host'],
  ['<password>letmein</password>', '<password>***</password>'],
  ["CREATE USER a IDENTIFIED BY 'letmein'", "CREATE USER a IDENTIFIED BY '***'"],
  ['Authorization: Token letmein', 'Authorization: Token ***'],
  ['Authorization: SSWS 00aB3', 'Authorization: SSWS ***'],
  ['Authorization: Tr0ub4dor', 'Authorization: ***'],
  ['Authorization: Digest username="a", response="b"', 'Authorization: Digest ***'],
  ['Cookie: theme=dark; sid=abc\nHost: a', 'Cookie: ***\nHost: a'],
  ['AccountName=a;AccountKey=abc+d==;', 'AccountName=a;AccountKey=***;'],
  ['redis://app:19/letmein@cache', 'redis://app:***@cache'],
  ['https://app:19#letmein@api.test', 'https://app:***@api.test'],
  [`bad key ghp_${'a1'.repeat(18)}`, 'bad key ***'],
])('hides the credential in %s', (text, expected) => {
  expect(redact(text)).toBe(expected)
  expect(redact(expected)).toBe(expected)
})

it.each([
  'http://shop:8080/users/ann@example.com',
  'write to ann@example.com',
  'lease lost, token=42',
  '{"token":"17"}',
  'password authentication failed for user "app"',
  'Basic authentication is not supported',
  'at handler (file:///app/node_modules/@scope/a/index.js:1:2)',
  'key=customer-7 bypass=true',
  'invalid token: expired',
  'bad signature: malformed',
  'Unexpected token: }',
  'password: Required',
  'password: must have a digit',
  'password: Too small: expected string to have >=8 characters',
  'password: 8 characters at least',
  'password: 至少需要八个字符',
  'second pass: 12 rows',
  'fencing token: 1234567',
  'Authorization: header is missing',
  'could not read the secret: ENOENT: no such file',
  'the queue "reset-password": order-17 failed',
  'the key reset-password:1234 is locked',
  'compass: NNW-2',
  'if (token === other)',
  'set --password or --token',
  'postgres://db:5432/shop?user=ann@example.com',
])('leaves %s alone', (text) => expect(redact(text)).toBe(text))

it('applies to the messages of our errors, but not to refusals', () => {
  const error = new InvalidArgumentError('client is "redis://:s3cret@cache"')
  expect(`${error.message} ${error.stack}`).not.toContain('s3cret')
  expect(refuse('send password=new').message).toBe('send password=new')
})

it('takes linear time', () => {
  // A quadratic pattern would need minutes for each of these.
  const pieces = [
    'password: ',
    'pass',
    'a://b:',
    'token="',
    'eyJ-',
    '--',
    'cookie: ',
    '<token>',
    '@',
  ]
  for (const piece of pieces) redact(`pwd ${piece.repeat(200_000 / piece.length)}`)
})
