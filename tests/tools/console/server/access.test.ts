import { IncomingMessage, ServerResponse } from 'node:http'
import { Socket } from 'node:net'
import { describe, expect, it } from 'vitest'
import { ConfigurationError } from '../../../../src/core/errors/errors.ts'
import { type AccessOptions, createAccess } from '../../../../src/tools/console/server/access.ts'

const token = 'a-token-of-some-length'

/** @returns the status of the refusal, or 200. */
function sendRequest(
  options: AccessOptions,
  headers: Readonly<Record<string, string>>,
  { method = 'GET', operator = false } = {},
): number {
  const request = Object.assign(new IncomingMessage(new Socket()), { method, headers })
  const response = new ServerResponse(request)
  const access = createAccess(options)
  const admitted = operator
    ? access.admitsOperator(request, response)
    : access.admits(request, response)
  expect(response.writableEnded).toBe(!admitted)
  return response.statusCode
}

const local: AccessOptions = { listensOn: '127.0.0.1' }
const everywhere: AccessOptions = { listensOn: '0.0.0.0', names: ['shop.example'], token }

describe('host names: a name that was made to point here is refused, also on GET', () => {
  const cases: readonly (readonly [AccessOptions, string, number])[] = [
    [local, 'localhost:8080', 200],
    [local, '127.0.0.1:8080', 200],
    [local, '[::1]:8080', 200],
    [local, 'evil.example:8080', 403],
    [local, '127.0.0.1.evil.example:8080', 403],
    [local, 'localhost.evil.example', 403],
    [local, 'evil.example:8080@localhost', 403],
    [local, '192.168.1.5:8080', 403],
    [local, '', 403],
    [everywhere, '192.168.1.5:8080', 200],
    [everywhere, '[fe80::1]:8080', 200],
    [everywhere, 'Shop.Example:8080', 200],
    [everywhere, 'evil.example:8080', 403],
    [everywhere, '3232235781', 403],
  ]
  it.each(cases)('%o, "%s": %i', (options, host, status) => {
    expect(sendRequest(options, { host })).toBe(status)
  })
})

describe('other sites', () => {
  const host = 'localhost:8080'
  it.each([
    ['http://localhost:8080', 200],
    ['http://localhost:8081', 403],
    ['http://evil.example', 403],
    ['null', 403],
  ])('origin %s: %i, also on GET', (origin, status) => {
    expect(sendRequest(local, { host, origin })).toBe(status)
    expect(sendRequest(local, { host, origin }, { method: 'POST' })).toBe(status)
  })

  it.each([
    ['same-origin', 200],
    ['none', 200],
    ['same-site', 403],
    ['cross-site', 403],
  ])('a change with Sec-Fetch-Site %s: %i', (site, status) => {
    const headers = { host, 'sec-fetch-site': site }
    expect(sendRequest(local, headers, { method: 'POST' })).toBe(status)
    expect(sendRequest(local, headers), 'a link from there may open the page').toBe(200)
  })
})

describe('the token', () => {
  const host = '192.168.1.5:8080'
  const operator = { operator: true }

  it('is required beyond loopback, and not too short', () => {
    expect(() => createAccess({ listensOn: '0.0.0.0' })).toThrow(ConfigurationError)
    expect(() => createAccess({ ...local, token: 'short' })).toThrow(ConfigurationError)
  })

  it('operators show it once, and then its cookie', () => {
    const cookie = createAccess(everywhere).cookie()
    expect(cookie).toMatch(/; HttpOnly; SameSite=Strict$/)
    expect(cookie).not.toContain(token)
    const [pair = ''] = cookie.split(';')
    expect(sendRequest(everywhere, { host, authorization: `Bearer ${token}` }, operator)).toBe(200)
    expect(sendRequest(everywhere, { host, cookie: `theme=dark; ${pair}` }, operator)).toBe(200)
  })

  it.each([
    [{}],
    [{ authorization: 'Bearer ' }],
    [{ authorization: `Bearer ${token}x` }],
    [{ cookie: 'holdfast=' }],
    [{ cookie: `holdfast=${token}` }],
  ])('%o is refused with 401', (headers) => {
    expect(sendRequest(everywhere, { host, ...headers }, operator)).toBe(401)
  })

  it('does not open the door to other sites', () => {
    const authorization = `Bearer ${token}`
    expect(sendRequest(everywhere, { host: 'evil.example', authorization }, operator)).toBe(403)
  })
})
