/** Which addresses count as public. Nothing here connects to one. */
import { expect, it } from 'vitest'
import { isPublic } from '../../../../src/features/messaging/webhook/public-address.ts'

it.each(['1.1.1.1', '100.63.255.255', '172.32.0.0', '2001:200::1', '2a00::1', '3ffe::1'])(
  'BN-4: %s is public',
  (address) => expect(isPublic(address)).toBe(true),
)

it.each([
  ['special ranges of IPv4', '0.1.2.3 10.0.0.1 100.64.0.1 127.0.0.1 169.254.0.1 172.31.0.1'],
  ['more of them', '192.0.0.1 192.88.99.1 192.168.0.1 198.19.0.1 224.0.0.1 255.255.255.255'],
  ['special ranges of IPv6', '::1 fe80::1 fd00::1 2001:1ff::1 2001:db8::1 3fff:ffff::1 4000::1'],
  ['IPv4 inside IPv6', '::ffff:1.1.1.1 ::1.1.1.1 64:ff9b::101:101 2002:101:101:: 2001::101:101'],
  ['other notations', '010.1.1.1 0x1.1.1.1 1.1.1 16843009 2a00::0x1.1.1.1 2a00::1%eth0 2a00:::1'],
])('BN-4: refuses %s', (_name, addresses) => {
  expect(addresses.split(' ').filter(isPublic)).toEqual([])
})
