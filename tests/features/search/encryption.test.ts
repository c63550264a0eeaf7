import { expect, it } from 'vitest'
import { searchIndex } from '../../../src/api/data.ts'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { sleep } from '../../../src/api/runtime.ts'
import { reencrypt } from '../../../src/index.ts'
import { inVirtualTime } from '../../../src/testing/world.ts'

const [older, newer] = ['a', 'b'].map((letter) => letter.repeat(32))
const ann = { name: 'Ann', iban: 'DE02120300000000202051' }

function withDeploys(body) {
  return () =>
    inVirtualTime(async (world, runtime) => {
      let node = world.node(runtime, { otherwise: sqlite('/test.db'), observe: [] })
      async function deploy(secrets, generation) {
        await node.stop()
        node = world.node(runtime, { otherwise: sqlite('/test.db'), observe: [], secrets })
        const index = searchIndex(node, 'customers', { fields: { name: 'text' }, generation })
        await node.start()
        await index.ready()
        return { node, index }
      }
      await body(deploy, (ms) => sleep(runtime.timers, ms)).finally(() => node.stop())
    })
}

const documentsOf = async (index) => (await index.find('ann')).hits.map(({ document }) => document)

it(
  'encrypts the documents of a new index, and finds them',
  withDeploys(async (deploy) => {
    const { node, index } = await deploy([older], 1)
    await Promise.all([index.set(7, ann), index.set(8, ann)])
    await index.delete(8)
    expect(await documentsOf(index)).toEqual([ann])
    const store = await node.port('search')
    const layout = await store.layoutOf('customers')
    const place = { index: 'customers', layout, shards: 1, copies: 1, shard: 0, copy: 0 }
    const [{ body }] = await (await store.open(place)).fetch(['7'])
    expect(body).not.toContain(ann.iban)
    const lacking = await deploy([newer], 1)
    await expect(lacking.index.find('ann')).rejects.toMatchObject({ code: 'unavailable' })
  }),
)

for (const [before, after] of [
  [undefined, [newer]],
  [[older], [newer, older]],
]) {
  it(
    `opens an index ${before ? 'of an older secret' : 'without secrets'}, and reports it until it is rebuilt`,
    withDeploys(async (deploy, pass) => {
      await (await deploy(before, 1)).index.set(7, ann)
      const same = await deploy(after, 1)
      expect(await documentsOf(same.index)).toEqual([ann])
      await pass(100)
      expect((await reencrypt(same.node)).kinds).toMatchObject([{ kind: 'search', remaining: 1 }])
      const rebuilt = await deploy(after, 2)
      await pass(3_600_000)
      expect((await reencrypt(rebuilt.node)).oldSecrets).toBe('unused')
      expect(await documentsOf((await deploy([newer], 2)).index)).toEqual([ann])
    }),
  )
}
