/** Kafka's own groups with the least permissions, and what a broker's refusals look like. */
import {
  AclOperationTypes,
  AclPermissionTypes,
  AclResourceTypes,
  ResourcePatternTypes,
} from 'kafkajs'
import { describe, expect, test } from 'vitest'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { patience } from '../../../../tests/drivers/live-brokers.ts'
import { consumed, groupFixture, kafkaClients } from '../groups.ts'

const login = { user: 'billing', password: 'a test password' }
const { TOPIC, GROUP } = AclResourceTypes
const { READ, DESCRIBE } = AclOperationTypes

engineSuiteWith(describe, { controlled: true })('kafka', "the rights of Kafka's groups", () => {
  const settings = { 'group.max.session.timeout.ms': 60_000 }
  const fixture = groupFixture({ login, authorizer: true, settings })

  async function grant(operation: number, resourceType: number, resourceName: string) {
    const who = {
      principal: `User:${login.user}`,
      host: '*',
      permissionType: AclPermissionTypes.ALLOW,
    }
    const resourcePatternType = ResourcePatternTypes.LITERAL
    await fixture.admin.createAcls({
      acl: [{ ...who, operation, resourceType, resourceName, resourcePatternType }],
    })
    const filter = { ...who, operation, resourceType, resourceName, resourcePatternType }
    await expect
      .poll(async () => (await fixture.admin.describeAcls(filter)).resources.length, patience)
      .toBe(1)
  }

  async function topicWithOneMessage() {
    const name = fixture.unique()
    const topic = `shop.${name}`
    await fixture.createTopic(topic)
    await fixture.producer.send({ topic, messages: [{ value: '7' }] })
    return { name, topic, groupId: `${topic}.billing` }
  }

  describe.each(kafkaClients)('over %s', (client) => {
    test('Read on the topic and the group is enough to consume and to see the lag', async () => {
      const { name, topic, groupId } = await topicWithOneMessage()
      await grant(READ, TOPIC, topic)
      await grant(READ, GROUP, groupId)
      const service = fixture.service(client, name, login)
      const stats = () => service.orders.group('billing').stats()
      expect(await stats()).toMatchObject({ waiting: 1, members: 0 })
      const got = await consumed(service)
      await expect.poll(stats, patience).toMatchObject({ waiting: 0, members: 1 })
      expect(got).toEqual([7])
      expect(service.events.filter((event) => event.includes(':'))).toEqual([])
    })

    test('a missing right on the group is named, and the consumer starts when it is granted', async () => {
      const { name, topic, groupId } = await topicWithOneMessage()
      await grant(READ, TOPIC, topic)
      const service = fixture.service(client, name, login)
      const got = await consumed(service)
      const missing = `the right Read on the group "${groupId}"`
      await expect.poll(() => service.events.join(), patience).toContain(missing)
      await expect(service.orders.group('billing').stats()).rejects.toMatchObject({
        outcome: 'invalid',
        message: expect.stringContaining(missing),
      })
      await grant(READ, GROUP, groupId)
      await expect.poll(() => got, patience).toEqual([7])
    })

    test('a missing right on the topic is named', async () => {
      const { name, topic, groupId } = await topicWithOneMessage()
      await grant(DESCRIBE, TOPIC, topic)
      await grant(READ, GROUP, groupId)
      const service = fixture.service(client, name, login)
      const got = await consumed(service)
      await expect
        .poll(() => service.events.join(), patience)
        .toContain(`the right Read on the topic "${topic}"`)
      await grant(READ, TOPIC, topic)
      await expect.poll(() => got, patience).toEqual([7])
    })

    test("a ttlMs beyond the broker's limit is named", async () => {
      const { node, orders, events } = fixture.service(client, fixture.unique())
      orders.group('billing').consume(() => {}, { concurrency: 1, ttlMs: 61_000 })
      await node.start()
      await expect.poll(() => events.join(), patience).toContain('group.max.session.timeout.ms')
    })
  })
})
