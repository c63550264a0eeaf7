import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'

/** The tests for each attack in the threat model, as a file and a part of the title. */
const testsByAttack: Record<string, [file: string, title: string][]> = {
  'call a service': [
    ['tests/core/runtime/nodejs/tls/tls.live.test.ts', 'a client of another authority'],
  ],
  'pose as a service': [
    ['tests/core/runtime/nodejs/tls/tls.live.test.ts', 'a server of another authority or name'],
  ],
  'reach a node without TLS': [
    ['tests/features/services/access/access-control.test.ts', 'other machines need tls'],
  ],
  'use or join a cluster': [['tests/drivers/cluster/credentials.test.ts', 'others nothing']],
  'forge a certificate': [
    ['tests/security/network.live.test.ts', 'neither side accepts a damaged certificate'],
  ],
  'stall a listener with a handshake': [
    ['tests/security/network.live.test.ts', 'a thousand identities'],
    ['tests/security/network.live.test.ts', 'damaged handshakes'],
  ],
  'crash DNS': [
    ['tests/security/network.live.test.ts', 'a damaged DNS question'],
    ['tests/security/network.live.test.ts', 'a damaged DNS answer'],
    ['tests/security/network.live.test.ts', 'from port 0'],
  ],
  'call what it should not': [
    ['tests/features/services/access/access-control.test.ts', 'only those on the list'],
  ],
  'connect at all': [
    ['tests/tools/cli/policy/policy.live.test.ts', 'a pod accepts the callers of its services'],
  ],
  'fetch the response of another caller': [
    ['tests/features/services/access/access-control.test.ts', 'the id of another caller'],
  ],
  'outlast its certificate': [
    ['tests/security/tokens.live.test.ts', 'a connection ends with its certificate'],
  ],
  'probe undetected': [
    ['tests/features/services/access/access-control.test.ts', 'ten refusals of one caller'],
  ],
  'crash a server': [
    ['tests/features/services/rpc/malformed-input.test.ts', 'whatever bytes follow'],
  ],
  'forge a token': [
    ['tests/security/tokens.live.test.ts', 'a token is refused that'],
    ['tests/security/tokens.live.test.ts', 'no damaged token'],
  ],
  'take the name or rights of a service': [
    ['tests/security/tokens.live.test.ts', 'a token has its own rights'],
  ],
  'call a protocol endpoint without permission': [
    ['tests/security/gateway.live.test.ts', 'refuses callers'],
  ],
  'forge or reuse a session': [
    ['tests/adapters/adapters.live.test.ts', 'each bad session is refused'],
    ['tests/adapters/adapters.live.test.ts', 'a logout ends it'],
  ],
  'smuggle a request': [
    ['tests/features/services/gateway/hostile.live.test.ts', 'can be read in two ways'],
    ['tests/features/services/gateway/hostile.live.test.ts', 'mutated requests'],
    ['tests/features/services/gateway/protocol-endpoints.live.test.ts', 'mutated inputs'],
  ],
  'avoid the limit of a route': [
    ['tests/security/gateway.live.test.ts', 'no other spelling of a path'],
  ],
  'read or write through the gateway': [
    ['tests/security/gateway.live.test.ts', 'can neither read nor change anything'],
  ],
  'write with the session of a visitor': [
    ['tests/adapters/adapters.live.test.ts', 'cannot write with the cookie'],
  ],
  'operate the console': [
    ['tests/tools/console/security.live.test.ts', 'a form of another site'],
    ['tests/tools/console/security.live.test.ts', 'stands in no frame'],
  ],
  'read values': [['tests/security/raw-copies.live.test.ts', 'a raw copy shows no plain value']],
  'change a value, or move it to another key or namespace': [
    ['tests/node/encryption/encryption.test.ts', 'changed, cut or moved'],
  ],
  'plant a message': [['tests/node/encryption/encryption.test.ts', 'reaches no handler']],
  'make an agent run a command of their own': [
    ['tests/features/workloads/workload/workload.test.ts', 'nothing from a forged plan'],
  ],
  'rewrite history': [
    ['tests/features/events/audit-log/audit-log.live.test.ts', 'also after later entries'],
    ['tests/features/events/audit-log/audit-log.live.test.ts', 'a checkpoint shows'],
  ],
  'learn a secret': [['tests/node/encryption/encryption.test.ts', 'nor an error shows a secret']],
  'read a payload, result or header': [
    ['tests/contract/secrets.live.test.ts', 'is in no output of'],
  ],
  'read the files of a node': [['tests/security/private-files.live.test.ts', 'as private']],
}

it('SC-1: each row of the threat model names tests that exist', () => {
  const [attacks] = readFileSync('docs/operations/threat-model.md', 'utf8').split('\n## ')
  const rows = attacks.match(/^\|.*/gm)?.slice(2) ?? []
  expect(rows.length).toBeGreaterThan(20)
  expect(rows.map((row) => row.split('|')[2]?.trim())).toEqual(Object.keys(testsByAttack))
  const unproven = Object.entries(testsByAttack).filter(
    ([, tests]) =>
      tests.length === 0 ||
      tests.some(([file, title]) => !readFileSync(file, 'utf8').includes(title)),
  )
  expect(unproven).toEqual([])
})
