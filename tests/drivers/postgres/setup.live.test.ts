/** Postgres set up in ways that cannot work: each is refused when the node starts, by a typed error that says what to do. */
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import pg from 'pg'
import { describe, expect, test } from 'vitest'
import { type PostgresClient, postgres } from '../../../src/api/drivers/postgres.ts'
import {
  type EngineServer,
  engineSuiteWith,
  postgresReplicated,
  postgresServer,
} from '../../../src/api/testing/engines.ts'
import { type LiveClient, postgresClients } from '../live-conformance.ts'
import { startWith } from '../refused-start.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

/** What an operator would type. */
async function runSql(server: EngineServer, ...statements: string[]): Promise<unknown[]> {
  const client = new pg.Client(server.url)
  await client.connect()
  try {
    const results: unknown[] = []
    for (const statement of statements) results.push((await client.query(statement)).rows)
    return results
  } finally {
    await client.end()
  }
}

const wrong: readonly {
  readonly what: string
  readonly prepare: readonly string[]
  readonly user?: string
  readonly says: RegExp
}[] = [
  {
    what: 'a wrong password',
    prepare: [`create role app login password 'right'`],
    user: 'app:wrong',
    says: /password authentication failed.*check the user and the password/,
  },
  {
    what: 'a user who may not make tables',
    prepare: [`create role app login password 'right'`],
    user: 'app:right',
    says: /permission denied for schema public; grant/,
  },
  {
    what: 'transactions that only read',
    prepare: ['alter database postgres set default_transaction_read_only = on'],
    says: /set `default_transaction_read_only = off`/,
  },
]

for (const [name, clientFor] of Object.entries(postgresClients)) {
  async function startOn(url: string): Promise<unknown> {
    const { client, end }: LiveClient<PostgresClient> = clientFor(url)
    try {
      return await startWith(postgres(client))
    } finally {
      await end()
    }
  }

  engineSuite('postgres', `Postgres set up wrongly, over ${name}`, () => {
    test.each(wrong)('$what', async ({ prepare, user, says }) => {
      const folder = mkdtempSync(join(tmpdir(), 'holdfast-hba-'))
      const hba_file = join(folder, 'pg_hba.conf')
      const rules = ['host all postgres all trust', 'host all all all scram-sha-256', '']
      writeFileSync(hba_file, rules.join('\n'))
      chmodSync(folder, 0o755)
      await using server = await postgresServer({ settings: { hba_file } })
      rmSync(folder, { recursive: true })
      await runSql(server, ...prepare)
      const url = user === undefined ? server.url : server.url.replace('postgres@', `${user}@`)
      expect(await startOn(url)).toMatchObject({
        code: 'configuration',
        outcome: 'invalid',
        message: expect.stringMatching(says),
      })
    })

    test('a replica', async () => {
      await using group = await postgresReplicated()
      expect(await startOn(group.standby.url)).toMatchObject({
        code: 'configuration',
        message: expect.stringContaining('give postgres() a pool that connects to the primary'),
      })
      await group.primary.kill()
      await expect
        .poll(() => startOn(group.standby.url), { timeout: 20_000 })
        .toMatchObject({ code: 'unavailable', outcome: 'not-applied' })
      await group.failOver()
      expect(await startOn(group.standby.url)).toBe('started')
    })
  })
}
