import { expect, it } from 'vitest'
import { consoleUrl, resolveToken } from '../../../../src/tools/cli/up/console-token.ts'

it('needs no token on this machine, takes the one that is given, and makes one for the others', () => {
  expect(resolveToken('127.0.0.1', undefined).value).toBe(undefined)
  expect(resolveToken('127.0.0.1', 'given')).toEqual({ made: false, value: 'given' })
  expect(resolveToken('0.0.0.0', 'given')).toEqual({ made: false, value: 'given' })
  const [one, other] = [resolveToken('0.0.0.0', undefined), resolveToken('::', '')]
  expect(one.value).toMatch(/^[\w-]{32}$/)
  expect(one.value).not.toBe(other.value)
})

it('prints an address that a browser can open, with the token where no server logs it', () => {
  expect(consoleUrl('192.168.1.5:80', 't')).toBe('http://192.168.1.5:80/#token=t')
  expect(consoleUrl('0.0.0.0:80', 't')).toMatch(/^http:\/\/(?!0\.)[\d.]+:80\/#token=t$/)
  expect(consoleUrl('[::]:80', 't')).toMatch(/^http:\/\/[\d.]+:80\/#token=t$/)
})
