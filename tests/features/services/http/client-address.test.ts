import { BlockList, isIP } from 'node:net'
import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import {
  forwardedAddress,
  networkOf,
  parseIpAddress,
} from '../../../../src/features/services/http/client-address.ts'

const runs = { seed: 31, numRuns: 200 * Number(process.env.HOLDFAST_FUZZ ?? 1) }
const noise = fc.string({ unit: fc.constantFrom(...'019af.:[]%, "\t\0é'), maxLength: 60 })

it.each([
  ['198.51.100.8:50000', '198.51.100.8'],
  [' [2001:DB8:0::1]:443', '2001:db8::1'],
  ['2001:db8::1:50000', '2001:db8::1'],
  ['2001:db8:1:2:3:4:5:6:443', '2001:db8:1:2:3:4:5:6'],
  ['fe80::1%eth0', 'fe80::1'],
  ['::ffff:198.51.100.8', '198.51.100.8'],
  ['[::ffff:c633:6408]:80', '198.51.100.8'],
  ['::198.51.100.8', '::c633:6408'],
  ['::ffff:198.051.100.8', undefined],
  ['198.51.100.256', undefined],
  ['198.051.100.8', undefined],
  ['unknown', undefined],
  ['beef', undefined],
  ['1::2::3', undefined],
])('IH-1: %j is the address %j', (text, address) => {
  expect(parseIpAddress(text)).toBe(address)
})

it('IH-1: a port changes neither the address nor its network', async () => {
  const port = fc.integer({ min: 1, max: 65_535 })
  const property = fc.property(fc.oneof(fc.ipV4(), fc.ipV6()), port, (address, port) => {
    const family = isIP(address) === 4 ? 'ipv4' : 'ipv6'
    const written = family === 'ipv4' ? `${address}:${port}` : `[${address}]:${port}`
    const parsed = parseIpAddress(written) ?? ''
    const only = new BlockList()
    only.addAddress(address, family)
    expect(only.check(parsed, isIP(parsed) === 4 ? 'ipv4' : 'ipv6')).toBe(true)
    expect([parsed, networkOf(written)]).toEqual([parseIpAddress(address), networkOf(address)])
  })
  await fc.assert(property, runs)
})

it('IH-1: what a client writes in front of the entries of the proxies changes nothing', async () => {
  const property = fc.property(
    noise,
    fc.ipV4(),
    fc.integer({ min: 1, max: 10 }),
    (sent, client, hops) => {
      const header = `${sent}, ${client}:7${', 10.0.0.2'.repeat(hops - 1)}`
      expect(forwardedAddress('10.0.0.1', header, hops)).toBe(client)
      expect(forwardedAddress('10.0.0.1', header, 0)).toBe('10.0.0.1')
    },
  )
  await fc.assert(property, runs)
})

it('SC-9: every header gives a valid address in its one spelling', async () => {
  const property = fc.property(noise, fc.constantFrom(1, 1, 2_000), (piece, count) => {
    const address = forwardedAddress('10.0.0.1', piece.repeat(count), 1)
    expect(isIP(address)).not.toBe(0)
    expect(parseIpAddress(address)).toBe(address)
  })
  await fc.assert(property, runs)
})
