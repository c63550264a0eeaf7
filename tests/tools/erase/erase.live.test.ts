/** `erase` on real stores: a value is planted in every feature, and the raw store is searched afterwards. */
import { afterAll, describe, expect, it } from 'vitest'
import { cache, sessions, store } from '../../../src/api/data.ts'
import { memcached } from '../../../src/api/drivers/memcached.ts'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { job } from '../../../src/api/jobs.ts'
import { queue } from '../../../src/api/messaging.ts'
import { engineSuiteWith } from '../../../src/api/testing/engines.ts'
import { type ErasureReport, erase, refuse } from '../../../src/index.ts'
import { probes } from '../../contract/harness/plan.ts'
import { serverNames, stopServers } from '../../contract/harness/servers.ts'
import { ann, command, engines, joann, newStore, nodeOn, startApplication } from './application.ts'
import { erased, kept, withoutCase } from './cases.ts'
import { dump } from './raw-store.ts'
import { uninstallCases } from './uninstall-cases.ts'

afterAll(stopServers)

const secrets = ['a secret of at least thirty-two characters']
const text = ann.email

const summary = ({ findings }: ErasureReport) =>
  Object.fromEntries(
    findings.map(({ feature, name, remaining }) => [
      `${feature} ${name}`,
      remaining.map(({ reason }) => reason).join() || 'erased',
    ]),
  )

async function linesWith(stores: readonly string[], pattern: RegExp): Promise<string[]> {
  const lines = (await Promise.all(stores.map(dump))).flat()
  return lines.filter((line) => pattern.test(line)).map((line) => line.slice(0, 300))
}

it('has a case or a reason for each feature of the contract', () => {
  const listed = [...Object.keys({ ...erased, ...kept }), ...Object.values(withoutCase).flat()]
  expect(new Set(listed)).toEqual(new Set(probes.map(({ name }) => name)))
})

for (const engine of engines) {
  const servers = engine === 'sqlite' ? [] : [serverNames[engine]]
  engineSuiteWith(describe)(servers, `erase on ${engine}`, () => {
    const variants = engine === 'sqlite' ? [{}, { secrets }] : [{}]
    it.each(variants)(
      'removes the value from all ended work, and nothing else (%#)',
      async (options) => {
        const events: unknown[] = []
        const observe = [{ event: (...event) => void events.push(event) }]
        const application = await startApplication(await newStore(engine), erased, {
          ...options,
          observe,
        })
        const { node, stores, features, expected, calls } = application
        const counts = async (email: string) =>
          (await erase(node, { text: email })).findings.map(({ feature, name, found }) => [
            feature,
            name,
            found,
          ])
        // A message is settled, and a child reported, after its handler has ended.
        const reasons = async (email: string) =>
          new Set(Object.values(summary(await erase(node, { text: email }))))
        for (const { email } of [ann, joann])
          await expect.poll(() => reasons(email)).toEqual(new Set(['not-confirmed']))
        const others = await counts(joann.email)
        expect(await counts(text)).toEqual(others)
        const expired = {
          space: 'store-entries:old',
          key: text,
          value: `"${text}"`,
          expiresInMs: 1,
        }
        await (await node.port('stores')).put({ ...expired, expected: 'absent' })
        events.length = 0

        const report = await erase(node, { text, confirm: true })

        expect(report).toMatchObject({ isClean: true, unsearched: [] })
        expect(summary(report)).toMatchObject(expected)
        expect(await linesWith(stores, /(?<!jo)ann@mail/)).toEqual([])
        expect(JSON.stringify([report, events])).not.toContain(text)
        expect(await counts(joann.email)).toEqual(others)
        expect(await erase(node, { text })).toMatchObject({ isClean: true, findings: [] })
        const callsBefore = calls.count
        await Promise.all(features.map((feature) => feature.check?.(ann)))
        expect(calls.count).toBe(callsBefore)
      },
    )

    it('delivers no dead letter that waits behind an erased one', async () => {
      const node = nodeOn(await newStore(engine))
      const mails = queue(node, 'mails')
      const delivered = []
      mails.consume(({ n }) => (n === 0 ? refuse('bounced') : void delivered.push(n)))
      await node.start()
      for (let n = 0; n < 20; n++) await mails.send({ n, text }, { id: `m${n}`, key: 'customer' })
      await expect.poll(async () => (await mails.stats()).dead, { timeout: 30_000 }).toBe(20)
      const report = await erase(node, { text, confirm: true })
      expect(report).toMatchObject({ isClean: true, findings: [{ found: 20, erased: 20 }] })
      expect(delivered).toEqual([])
    })

    it('finds a namespace with a colon that has only a queue, and no other', async () => {
      const url = await newStore(engine)
      await queue(nodeOn(url, { namespace: 'shop:eu' }), 'mails').send(text)
      const { output } = await command(['erase', '--store', url, '--text', text])
      expect(output).toContain('queue "mails": 1 found')
    })

    // The others are in `volume.long.test.ts`.
    if (engine === 'sqlite' || engine === 'postgres') uninstallCases(engine)

    it('lists what must stay, with its reason', async () => {
      const { node, expected } = await startApplication(await newStore(engine), kept, { secrets })
      const report = await erase(node, { text, confirm: true })
      expect(report).toMatchObject({ isClean: false, unsearched: [] })
      expect(summary(report)).toMatchObject(expected)
      expect(JSON.stringify(report)).not.toContain(text)
      expect(await job(node, 'later').find(ann.id)).toMatchObject({ input: { email: text } })
    })
  })
}

describe('erase', () => {
  it('changes nothing without confirm', async () => {
    const path = await newStore('sqlite')
    const { node } = await startApplication(
      path,
      { jobs: erased.jobs, caches: erased.caches },
      { secrets },
    )
    await node.stop()
    const before = await dump(path)
    expect((await erase(nodeOn(path, { secrets }), { text })).isClean).toBe(false)
    expect(await dump(path)).toEqual(before)
  })

  it('does not call clean what it cannot read', async () => {
    const path = await newStore('sqlite')
    await store(nodeOn(path, { secrets }), 'carts').set('a', text)
    const report = await erase(nodeOn(path, { cache: memcached('127.0.0.1:1') }), {
      text,
      confirm: true,
    })
    expect(summary(report)).toEqual({ 'store carts': 'unreadable' })
    expect(report).toMatchObject({ isClean: false, unsearched: [{ what: 'the port cache' }] })
  })

  it('searches the engine of sessions, and names it if it was not given', async () => {
    const [path, other] = [await newStore('sqlite'), await newStore('sqlite')]
    const node = nodeOn(path, { sessions: sqlite(other) })
    await sessions(node, 'logins', { idleMs: 600_000 }).create({ text })
    expect((await erase(nodeOn(path), { text })).unsearched).toMatchObject([
      { what: 'the port sessions' },
    ])
    const plan = await command(['uninstall', '--namespace', 'shop', '--store', path])
    expect(plan.output).toContain('keep the sessions of "shop" on another engine')
    expect(summary(await erase(node, { text, confirm: true }))).toEqual({
      'session logins': 'erased',
    })
  })

  it('looks again at an entry that has changed since it was read', async () => {
    const node = nodeOn(await newStore('sqlite'))
    const carts = store(node, 'carts')
    await carts.set('a', text)
    const records = await node.port('records')
    const { put } = records
    records.put = async (write) => {
      records.put = put
      await carts.set('a', 'another customer')
      return put(write)
    }
    expect((await erase(node, { text, confirm: true })).isClean).toBe(true)
    expect(await carts.get('a')).toBe('another customer')
  })

  it('completes a job whose erasure was interrupted', async () => {
    const node = nodeOn(await newStore('sqlite'))
    const mails = job(node, 'mail')
    await mails.begin({ text }, { id: 'a' })
    await mails.cancel('a')
    const jobs = await node.port('jobs')
    const { exchange } = jobs
    jobs.exchange = (name, request) =>
      request.writes[0]?.move?.to === 'end'
        ? Promise.reject(new Error(text))
        : exchange(name, request)
    const report = await erase(node, { text, confirm: true })
    expect(summary(report)).toEqual({ 'job mail': 'failed' })
    expect(JSON.stringify(report)).not.toContain(text)
    jobs.exchange = exchange
    expect((await erase(node, { text, confirm: true })).isClean).toBe(true)
    expect(await mails.find('a')).toMatchObject({ status: 'cancelled', input: null })
  })
})

describe('holdfast erase', () => {
  it('takes values from options and from standard input, and shows none', async () => {
    const path = await newStore('sqlite')
    const node = nodeOn(path)
    await store(node, 'Lee, Ann').set('a', 'Lee, Ann')
    await cache(node, 'users', { freshMs: 600_000, outbox: false, load: () => 1 }).set(text, 1)
    const words = ['erase', '--store', path]

    const ports = ['--sessions', path, '--stores', path]
    const listing = await command([...words, ...ports, '--text', 'Lee, Ann', '--text', text])
    expect(listing.code).toBe(1)
    expect(listing.output).toContain('store "[hidden]": 1 found\n  1 can be erased')
    expect(listing.output).not.toMatch(/Lee|ann@/)
    const done = await command(
      [...words, '--confirm', '--json'],
      `\uFEFF${text}\r\n\r\nLee, Ann\r\n`,
    )
    expect(done.code).toBe(0)
    expect(JSON.parse(done.output).findings).toMatchObject([{ erased: 1 }, { erased: 1 }])

    // The store is empty now, and would be refused for having no namespace.
    words.push('--namespace', 'shop')
    const refusals = await Promise.all([
      command([...words, '--text', ' ']),
      command([...words, '--text', 'Ann', 'Lee']),
      command(words, '\n'),
      command(words, Buffer.from([0xd5, 0xc5, 0xc8, 0xfd])),
      command(words, `"${text}"\n`),
      command(words, `${text},13800138000\n`),
      command(words, `Email\r\n${text}\r\n`),
    ])
    expect(refusals.map(({ code }) => code)).toEqual([2, 2, 2, 2, 2, 2, 2])
    expect(refusals.map(({ output }) => output).join()).not.toMatch(/Lee|ann@/)
  })
})
