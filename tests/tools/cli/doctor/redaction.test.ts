import { expect, it } from 'vitest'
import { checkServer } from '../../../../src/tools/cli/doctor/server.ts'

it.each([
  ['postgres', 'postgres() needs the package "pg"', 'postgres() needs the package "pg"'],
  [
    'postgres',
    'authentication failed for user "postgres"',
    'authentication failed for user "postgres"',
  ],
  ['mysql', 'run "npm install mysql2"', 'run "npm install mysql2"'],
  ['redis', "unknown command, with args: 'redis'", "unknown command, with args: '***'"],
  ['s3cr%40t', 'xs3cr@tx for user "s3cr%40t"', 'x***x for user "***"'],
])('with the password %s, the error %j is shown as %j', async (password, message, shown) => {
  const driver = { examine: () => Promise.reject(new Error(message)) }
  const [{ text }] = await checkServer(driver, 'shop', `postgres://me:${password}@127.0.0.1/shop`)
  expect(text).toBe(`the server could not be checked: ${shown}`)
})
