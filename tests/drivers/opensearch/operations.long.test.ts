/** What operators do to an index, on a server with the security plugin and exactly the role of the engine's page. */
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { Client } from '@opensearch-project/opensearch'
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import { searchIndex } from '../../../src/api/data.ts'
import { opensearch } from '../../../src/api/drivers/opensearch.ts'
import { type EngineServer, engineSuiteWith } from '../../../src/api/testing/engines.ts'
import { holdfast } from '../../../src/index.ts'
import { opensearchServerWithSecurity } from '../../../src/testing/engines/opensearch/opensearch-server.ts'

vi.setConfig({ hookTimeout: 400_000, testTimeout: 400_000 })

const page = readFileSync(new URL('../../../docs/engines/opensearch.md', import.meta.url), 'utf8')
const role = JSON.parse(/```json\n([^`]+)/.exec(page)?.[1] ?? '')
const actions: string[] = role.index_permissions[0].allowed_actions
const password = 'only-for-THIS-test-7391'
const failure = (code: string, outcome: string, words: string) => ({
  code,
  outcome,
  message: expect.stringContaining(words),
})

engineSuiteWith(describe, { controlled: true })(
  'opensearchSecurity',
  'OpenSearch in operation',
  () => {
    let server: EngineServer
    let admin: Client
    const put = (path: string, body: object) =>
      admin.transport.request({ method: 'PUT', path, body })
    const allow = (
      name: string,
      allowed_actions: string[],
      cluster_permissions = role.cluster_permissions,
    ) =>
      put(`/_plugins/_security/api/roles/${name}`, {
        cluster_permissions,
        index_permissions: [{ ...role.index_permissions[0], allowed_actions }],
      })
    beforeAll(async () => {
      server = await opensearchServerWithSecurity()
      admin = new Client({ node: server.url, requestTimeout: 120_000 })
      for (const name of ['writer', 'limited']) {
        await allow(name, actions)
        await put(`/_plugins/_security/api/internalusers/${name}`, {
          password,
          opendistro_security_roles: [name],
        })
      }
    })
    afterAll(() => server?.stop())

    /** The index in a process that has just started. */
    function opened(name: string, login = `writer:${password}`, generation = 1) {
      const search = opensearch(`http://${login}@${server.host}:${server.port}`)
      const node = holdfast({ namespace: 'shop', search, observe: [] })
      onTestFinished(() => node.stop())
      return searchIndex(node, name, { generation, fields: { name: 'text', size: 'keyword' } })
    }
    const soap = { name: 'kelp soap', size: 'large' }
    const found = async (index: ReturnType<typeof opened>) =>
      (await index.find('"kelp soap"', { facets: ['size'], timeoutMs: 60_000 })).hits
        .map(({ id }) => id)
        .sort()
    async function everything(index: ReturnType<typeof opened>): Promise<string[]> {
      await Promise.all([index.set('1', soap), index.set('2', soap)])
      // A later page of a relaxed search fetches its documents separately.
      await index.set('3', { ...soap, name: 'kelp' })
      const relaxed = { match: 'best', limit: 1, timeoutMs: 60_000 } as const
      const { next } = await index.find('kelp soap', relaxed)
      await index.find('kelp soap', { ...relaxed, after: next })
      await index.delete('2')
      const ids = await found(index)
      await index.drop()
      return ids
    }
    const moveAlias = (...changes: object[]) =>
      admin.indices.updateAliases({ body: { actions: changes } })
    async function cloned(name: string, target: string): Promise<void> {
      const index = `holdfast-shop-${name}-1`
      await put(`/${index}/_settings`, { 'index.blocks.write': true })
      await put(`/${index}/_clone/${target}`, { settings: { 'index.blocks.write': null } })
      await admin.cluster.health({
        index: target,
        wait_for_status: 'yellow',
        wait_for_no_initializing_shards: true,
      })
    }

    it('the role suffices, also for processes that create an index at once, and a reader needs less', async () => {
      const both = await Promise.all([opened('race').set('1', soap), opened('race').set('2', soap)])
      expect(both).toHaveLength(2)
      expect(await everything(opened('products'))).toEqual(['1'])
      const isRead = (action: string) => /mappings\/get|data\/read/.test(action)
      await allow('limited', actions.filter(isRead), role.cluster_permissions.filter(isRead))
      const reader = opened('race', `limited:${password}`)
      expect(await found(reader)).toEqual(['1', '2'])
      await expect(reader.set('3', soap)).rejects.toMatchObject(
        failure('configuration', 'invalid', 'indices:data/write/bulk'),
      )
    })

    it.each(actions.map((action, number) => [action, number] as const))(
      '%s is needed, and named if it is missing',
      async (action, number) => {
        await allow(
          'limited',
          actions.filter((other) => other !== action),
        )
        const index = opened(`without${number}`, `limited:${password}`)
        const heard = await everything(index).catch((error: unknown) => error)
        const name = action.replace('*', '')
        // A drop has several steps.
        expect(heard).toMatchObject(
          name === 'indices:admin/delete'
            ? failure('outcome-unknown', 'unknown', name)
            : failure('configuration', 'invalid', name),
        )
      },
    )

    it('a wrong password is named as such', async () => {
      await expect(opened('products', 'writer:wrong').set('1', soap)).rejects.toMatchObject(
        failure('configuration', 'invalid', '401'),
      )
    })

    it('follows the alias through a reindex, and creates nothing beside it', async () => {
      const [alias, index, target] = [
        'holdfast-shop-moved',
        'holdfast-shop-moved-1',
        'holdfast-shop-moved-2',
      ]
      const running = opened('moved')
      await running.set('1', soap)
      await cloned('moved', target)
      await expect(running.set('9', soap)).rejects.toMatchObject(
        failure('unavailable', 'not-applied', 'blocked'),
      )
      await moveAlias({ add: { index: target, alias } })
      await expect(opened('moved').set('9', soap)).rejects.toMatchObject(
        failure('configuration', 'invalid', 'exactly one index'),
      )
      await expect(running.set('9', soap)).rejects.toMatchObject(
        failure('configuration', 'invalid', 'exactly one index'),
      )
      await moveAlias({ remove_index: { index } })
      await opened('moved').set('2', soap)
      await running.set('3', soap)
      expect(await found(running)).toEqual(['1', '2', '3'])
      expect((await admin.indices.exists({ index })).body).toBe(false)
    })

    it('names a missing alias and foreign mappings, and uses an index that has the name of the alias', async () => {
      await opened('restored').set('1', soap)
      await moveAlias({
        remove: { index: 'holdfast-shop-restored-1', alias: 'holdfast-shop-restored' },
      })
      await expect(opened('restored').set('2', soap)).rejects.toMatchObject(
        failure('configuration', 'invalid', 'is missing'),
      )
      await cloned('restored', 'holdfast-shop-restored')
      expect(await everything(opened('restored'))).toEqual(['1'])
      await put('/holdfast-shop-foreign', {})
      await expect(opened('foreign').set('1', soap)).rejects.toMatchObject(
        failure('configuration', 'invalid', 'mappings'),
      )
    })

    it('G-8: a full disk, a limit of fields and a closed index change nothing, and fail only their documents', async () => {
      const index = 'holdfast-shop-refusing-1'
      const products = opened('refusing')
      await products.set('1', { name: 'kelp soap' } as typeof soap)
      await put(`/${index}/_settings`, { 'index.blocks.read_only_allow_delete': true })
      await expect(products.set('9', soap)).rejects.toMatchObject(
        failure('limit-exceeded', 'not-applied', 'disk'),
      )
      await put(`/${index}/_settings`, { 'index.blocks.read_only_allow_delete': null })
      await put(`/${index}/_settings`, { 'index.mapping.total_fields.limit': 1 })
      const writes = [
        products.set('9', soap),
        products.set('2', { name: 'kelp soap' } as typeof soap),
      ]
      expect(await Promise.allSettled(writes)).toMatchObject([
        { reason: failure('limit-exceeded', 'not-applied', 'Limit of total fields') },
        { status: 'fulfilled' },
      ])
      expect(await found(products)).toEqual(['1', '2'])
      await admin.indices.close({ index })
      await expect(products.delete('1')).rejects.toMatchObject(
        failure('unavailable', 'not-applied', 'closed'),
      )
    })

    it('a deletion with a version outlasts gc_deletes and a rebuild, and no search shows it', async () => {
      const index = opened('versioned')
      await Promise.all(['1', '2'].map((id) => index.set(id, soap, { version: 1 })))
      await put('/holdfast-shop-versioned/_settings', { 'index.gc_deletes': '0ms' })
      await index.delete('1', { version: 3 })
      await sleep(500) // The server's clock for deletions moves in steps of 200 ms.
      await index.set('1', soap, { version: 2 })
      expect(await index.find('')).toMatchObject({ total: 1, hits: [{ id: '2' }] })
      expect((await admin.count({ index: 'holdfast-shop-versioned' })).body.count).toBe(1)

      const rebuilt = opened('versioned', undefined, 2)
      await rebuilt.ready()
      await rebuilt.set('1', soap, { version: 2 })
      expect(await found(rebuilt)).toEqual(['2'])
      await rebuilt.set('1', soap, { version: 4 })
      expect(await found(rebuilt)).toEqual(['1', '2'])
    })
  },
)
