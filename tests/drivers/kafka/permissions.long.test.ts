/** Kafka with an authorizer, and logins that expire: the least permissions, refusals, OAuth and re-authentication. */
import { setTimeout as sleep } from 'node:timers/promises'
import {
  AclOperationTypes,
  AclPermissionTypes,
  AclResourceTypes,
  type Admin,
  ResourcePatternTypes,
} from 'kafkajs'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { kafka } from '../../../src/api/drivers/kafka.ts'
import { topic } from '../../../src/api/messaging.ts'
import { engineSuiteWith, type KafkaServer, kafkaServer } from '../../../src/api/testing/engines.ts'
import type { Driver } from '../../../src/core/ports/driver.ts'
import { until } from '../../../src/testing/engines/until.ts'
import {
  brokerNodes,
  kafkaDrivers,
  kafkaJsAt,
  patience,
} from '../../../tests/drivers/live-brokers.ts'

const nodeOn = brokerNodes('test')
const login = { user: 'ada', password: 'wonderland' }
const settings = {
  'sasl.enabled.mechanisms': 'SCRAM-SHA-512,OAUTHBEARER',
  // The broker's validator for tests, which takes tokens without a signature.
  'listener.name.second.oauthbearer.sasl.jaas.config':
    'org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="broker";',
  'connections.max.reauth.ms': 8_000,
}

function tokenFor(seconds: number): string {
  const iat = Math.floor(Date.now() / 1_000) - 100
  const parts = [{ alg: 'none' }, { sub: login.user, iat, exp: iat + 100 + seconds }]
  return `${parts.map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.')}.`
}

const refusal = (text: string) => ({ outcome: 'invalid', message: expect.stringContaining(text) })

engineSuiteWith(describe, { controlled: true })('kafka', 'rights in Kafka', () => {
  let server: KafkaServer
  let admin: Admin
  beforeAll(async () => {
    server = await kafkaServer({ login, authorizer: true, settings })
    admin = kafkaJsAt([server.url]).admin()
    await admin.connect()
  })
  afterAll(async () => {
    await admin.disconnect()
    await server.stop()
  })

  async function grant(name: string, ...rights: (keyof typeof AclOperationTypes)[]): Promise<void> {
    const resource = {
      resourceType: AclResourceTypes.TOPIC,
      resourceName: name,
      resourcePatternType: ResourcePatternTypes.LITERAL,
      permissionType: AclPermissionTypes.ALLOW,
    }
    for (const right of rights) {
      const acl = {
        ...resource,
        principal: 'User:ada',
        host: '*',
        operation: AclOperationTypes[right],
      }
      await admin.createAcls({ acl: [acl] })
      await until(
        `${right} is granted`,
        30_000,
        async () => (await admin.describeAcls(acl)).resources.length > 0,
      )
    }
  }
  async function create(name: string, configs = {}): Promise<void> {
    const configEntries = Object.entries<string>(configs).map(([name, value]) => ({ name, value }))
    await admin.createTopics({
      topics: [{ topic: name, numPartitions: 2, configEntries }],
      waitForLeaders: false,
    })
    await until(`${name} exists`, 30_000, () => admin.fetchTopicOffsets(name))
  }

  /** Sends and consumes across two re-authentications. */
  async function expectSteady(log: string, logs: Driver<'logs'>): Promise<void> {
    await create(`test.${log}`)
    await grant(`test.${log}`, 'READ', 'WRITE')
    const events: string[] = []
    const node = nodeOn({ logs }, events)
    const numbers = topic<number>(node, log)
    let handled = 0
    numbers.group('ledger').consume(() => void handled++, { concurrency: 2 })
    await node.start()
    let sent = 0
    for (const endMs = Date.now() + 14_000; Date.now() < endMs; await sleep(10))
      await numbers.send(sent++)
    await expect.poll(() => handled, patience).toBe(sent)
    expect(events.filter((name) => /Failed|Delayed/.test(name))).toEqual([])
  }

  describe.each(Object.entries(kafkaDrivers))('over %s', (client, driverAt) => {
    const guarded = (events?: string[]) =>
      nodeOn({ logs: driverAt([server.secondUrl], login) }, events)

    test('Write is enough to send, also beside a record that the topic refuses', async () => {
      const log = `write-${client}`
      await create(`test.${log}`, { 'max.message.bytes': '1000' })
      await grant(`test.${log}`, 'WRITE')
      const node = guarded()
      const texts = topic<string>(node, log)
      const sizes = [600, 600, 2_000, 600, 600, 600]
      const results = await Promise.allSettled(
        sizes.map((size, index) => texts.send('x'.repeat(size), { key: index < 4 ? 'a' : 'b' })),
      )
      expect(results).toMatchObject(
        sizes.map((size) =>
          size < 1_000 ? { status: 'fulfilled' } : { reason: refusal(`test.${log}`) },
        ),
      )
      const ends = await admin.fetchTopicOffsets(`test.${log}`)
      expect(ends.reduce((sum, { high }) => sum + Number(high), 0)).toBe(5)
      await expect(
        (await node.port('logs')).read(log, 0, 'oldest', { limit: 1 }),
      ).rejects.toMatchObject(refusal(`the right Read on the topic "test.${log}"`))
    })

    test('Read is enough to consume; without it a group warns, and goes on when it is granted', async () => {
      const log = `read-${client}`
      await topic(nodeOn({ logs: driverAt([server.url]) }), log, { partitions: 1 }).send('hello')
      await grant(`test.${log}`, 'DESCRIBE')
      const [events, got] = [[] as string[], [] as unknown[]]
      const node = guarded(events)
      const texts = topic(node, log)
      const group = texts.group('ledger')
      group.consume((text) => void got.push(text), { concurrency: 1 })
      await node.start()
      await expect.poll(() => events, patience).toContain('partitionDelayed')
      await grant(`test.${log}`, 'READ')
      await expect.poll(() => got, patience).toEqual(['hello'])
      await expect.poll(() => group.stats(), patience).toMatchObject({ waiting: 0 })
      await expect(texts.send('no')).rejects.toMatchObject(
        refusal(`the right Write on the topic "test.${log}"`),
      )
    })

    test('creating a topic and changing its retention name the right that is missing', async () => {
      const log = `own-${client}`
      const logs = await guarded().port('logs')
      const needs = (right: string) => refusal(`the right ${right} on the topic "test.${log}"`)
      await expect(logs.declare(log, {})).rejects.toMatchObject(needs('Describe'))
      await grant(`test.${log}`, 'WRITE')
      await expect(logs.declare(log, {})).rejects.toMatchObject(needs('Create'))
      await grant(`test.${log}`, 'CREATE')
      expect(await logs.declare(log, { partitions: 2 })).toMatchObject({ partitions: 2 })
      await expect(logs.declare(log, { retainMs: 60_000 })).rejects.toMatchObject(
        needs('DescribeConfigs'),
      )
      await grant(`test.${log}`, 'DESCRIBE_CONFIGS')
      await expect(logs.declare(log, { retainMs: 60_000 })).rejects.toMatchObject(
        needs('AlterConfigs'),
      )
      await grant(`test.${log}`, 'ALTER_CONFIGS')
      expect(await logs.declare(log, { retainMs: 60_000 })).toMatchObject({ retainMs: 60_000 })
    })

    test('re-authentication disturbs neither sender nor group', () =>
      expectSteady(`steady-${client}`, driverAt([server.secondUrl], login)))
  })

  test('a token function logs in, and is asked again when the login expires', async () => {
    const tokens = new Set<string>()
    async function token(): Promise<string> {
      const fresh = tokenFor(7)
      tokens.add(fresh)
      return fresh
    }
    await expectSteady('oauth', kafka(server.secondUrl, { token }))
    expect(tokens.size).toBeGreaterThan(2)
  })

  test('an expired token is refused and not shown; a failing token function is an outage', async () => {
    const sendWith = (token: () => string | Promise<string>) =>
      topic(nodeOn({ logs: kafka(server.secondUrl, { token }) }), 'oauth')
        .send(1)
        .catch((error) => error)
    const expired = tokenFor(-50)
    const error = await sendWith(() => expired)
    expect(error).toMatchObject(refusal('rejects the token'))
    expect(error.message).not.toContain(expired)
    expect(await sendWith(() => Promise.reject(new Error('the issuer is down')))).toMatchObject({
      outcome: 'not-applied',
      message: expect.stringContaining('the issuer is down'),
    })
  })
})
