import { describe, expect, it } from 'vitest'
import { clusterMember, clusterOperator, clusterStores } from '../../../src/api/drivers/cluster.ts'
import { type Runtime, sleep } from '../../../src/api/runtime.ts'
import { simulatedCertificate } from '../../../src/api/testing/simulator.ts'
import { inVirtualTime } from '../../../src/api/testing.ts'
import { clientRuntime } from '../../../src/drivers/cluster/client-network.ts'
import { createLink } from '../../../src/drivers/cluster/connection/client-connection.ts'
import {
  type MemberCredentials,
  resolveTls,
  roleCheck,
} from '../../../src/drivers/cluster/credentials.ts'

const secretOf = (name: string) => ({ secret: `a long secret of the ${name}` })
const certificateOf = (name: string) => ({ tls: simulatedCertificate([name]) })
const byKeys = {
  kind: 'pre-shared keys',
  of: secretOf,
  roles: { clientSecret: secretOf('client').secret, operatorSecret: secretOf('operator').secret },
}
const byCertificates = {
  kind: 'certificates',
  of: certificateOf,
  roles: { allow: { clients: ['client'], operators: ['operator'] } },
}
const peers = { a: 'machine:1', b: 'machine:2', c: 'machine:3' }
const members = [peers.a, peers.b]

function start(runtime: Runtime, id: keyof typeof peers, credentials: MemberCredentials) {
  return clusterMember(runtime, { id, listen: peers[id], peers, folder: `/${id}`, ...credentials })
}

describe.each([byKeys, byCertificates])('roles by $kind', ({ of, roles }) => {
  const withMembers = (body: (runtime: Runtime) => Promise<void>) => () =>
    inVirtualTime(async (_, runtime) => {
      await using _a = await start(runtime, 'a', {
        ...of('holdfast'),
        ...roles,
        bootstrap: 'majority',
      })
      await using _b = await start(runtime, 'b', {
        ...of('holdfast'),
        ...roles,
        bootstrap: 'majority',
      })
      await sleep(runtime.timers, 5_000)
      await body(runtime)
    })

  it(
    'SC-3: clients use the stores, operators operate, members do both, others nothing',
    withMembers(async (runtime) => {
      const found: string[] = []
      const end = (work: Promise<unknown>) =>
        work.then(
          () => 'yes',
          ({ code }) => code,
        )
      for (const name of ['client', 'operator', 'holdfast', 'stranger']) {
        await using stores = clusterStores(runtime, { members, namespace: 'n', ...of(name) })
        await using operator = clusterOperator(runtime, { members, ...of(name) })
        found.push(
          `${name} ${await end(stores.records.add('s', 'k', { by: 1 }))} ${await end(operator.status())}`,
        )
      }
      expect(found).toEqual([
        'client yes configuration',
        'operator configuration yes',
        'holdfast yes yes',
        'stranger configuration configuration',
      ])
    }),
  )

  it(
    'SC-3: a client cannot give the commands of operators and leaders as writes',
    withMembers(async (runtime) => {
      for (const address of members) {
        const direct = createLink(clientRuntime(runtime, of('client')), {
          namespace: 'n',
          address: () => address,
        })
        for (const call of ['restore.begin', 'clock.lead']) {
          await expect(direct.call('write', { call, with: ['x'] })).rejects.toThrow(
            `the member has no method "${call}"`,
          )
        }
        direct.close()
      }
    }),
  )

  it.each(['client', 'operator'])('SC-3: the credentials of the %s make no member', (name) =>
    withMembers(async (runtime) => {
      await using impostor = await start(runtime, 'c', of(name))
      await sleep(runtime.timers, 5_000)
      expect(impostor.status().leader).toBeUndefined()
      await impostor.close()
      // Had it been heard, the others would have pinned its disk, and would now refuse the true one.
      await using member = await clusterMember(runtime, {
        id: 'c',
        listen: peers.c,
        peers,
        folder: '/true',
        ...of('holdfast'),
      })
      await sleep(runtime.timers, 10_000)
      expect(member.status().leader).toBeDefined()
    })(),
  )
})

it('SC-1: credentials that would give more rights than they seem to are refused', () => {
  const { secret } = secretOf('member')
  expect(() => resolveTls({ secret, clientSecret: secret })).toThrow('given twice')
  expect(() => resolveTls({ clientSecret: secret })).toThrow('expected one for members')
  expect(() => resolveTls({ secret, ...certificateOf('a') })).toThrow('both tls and a secret')
  expect(() => roleCheck({ secret, ...byCertificates.roles })).toThrow('expected tls')
})
