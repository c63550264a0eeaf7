/** A resharding to a Postgres primary with an asynchronous standby. */
import { describe, expect, it } from 'vitest'
import { engineSuiteWith, postgresReplicated } from '../../../../src/api/testing/engines.ts'
import { fixture } from '../fixture.ts'
import { committed, hasState, hooked } from './moving.ts'
import { connected, movingTo } from './standby-cases.ts'

engineSuiteWith(describe, { controlled: true })('postgres', 'a target with a standby', () => {
  const own = fixture('postgres')

  async function replicated(role: 'postgres' | 'shop') {
    const servers = await postgresReplicated()
    own.defer(() => servers.stop())
    const admin = await connected(own, servers.primary.url)
    await admin.ask('CREATE USER shop; GRANT ALL ON SCHEMA public TO shop')
    const asRole = ({ url }) => connected(own, url.replace('postgres@', `${role}@`))
    const [b, replica] = [await asRole(servers.primary), await asRole(servers.standby)]
    const standby = await connected(own, servers.standby.url)
    return { servers, admin, standby, b, replica, start: await movingTo(own, b) }
  }

  it('OR-4: the source keeps its rows until the standby has the switch', async () => {
    const { servers, b, start } = await replicated('postgres')
    let paused: Promise<void> | undefined
    async function pauseAtSwitch(): Promise<void> {
      if (paused === undefined && (await hasState(b, 'owned'))) paused = servers.standby.pause()
      await paused
    }
    const writeAfterPause = () => pauseAtSwitch().then(() => paused && b.ask('ANALYZE orders'))
    const { expectWait } = await start([], hooked(b, writeAfterPause))
    await expectWait(() => servers.standby.resume())
  })

  it('OR-4: without pg_monitor, it refuses a standby, or waits for it as a replica', async () => {
    const { standby, b, replica, start } = await replicated('shop')
    const plain = await start()
    await plain.expectRefused(/"b" has standbys whose progress .* pg_monitor/)
    await plain.node.stop()
    const { expectWait } = await start([b, replica])
    await standby.ask('SELECT pg_wal_replay_pause()')
    await expectWait(() => standby.ask('SELECT pg_wal_replay_resume()'))
  })

  it('OR-4: it refuses an unused slot, and reads the progress from one that is used', async () => {
    const { servers, admin, standby, start } = await replicated('shop')
    await admin.ask("SELECT pg_create_physical_replication_slot('spare', true)")
    const { expectRefused, expectWait } = await start()
    await expectRefused(/no standby of "b" uses the replication slot "spare"/)
    await standby.ask("ALTER SYSTEM SET primary_slot_name = 'spare'")
    await standby.ask('SELECT pg_reload_conf()')
    const active = () => admin.ask('SELECT 1 FROM pg_replication_slots WHERE active')
    await expect.poll(active).toHaveLength(1)
    await servers.standby.pause()
    await expectWait(() => servers.standby.resume())
  })

  it('OR-4: ignoreUnknownStandbys moves the rows', async () => {
    const { admin, start } = await replicated('shop')
    await admin.ask("SELECT pg_create_physical_replication_slot('spare', true)")
    expect(await (await start()).run({ ignoreUnknownStandbys: true })).toEqual(committed)
  })
})
