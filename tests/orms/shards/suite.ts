import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { engineSuiteWith } from '../../../src/api/testing/engines.ts'
import { startServer } from '../../features/sharding/pool/fixture.ts'
import { type Engine, openShop, type Shop } from '../../features/sharding/pool/shop.ts'
import { installOrms } from '../install.mjs'
import { requireIn } from '../orms.mjs'
import { compareOrm, ormNames } from './compare.ts'

interface Variant {
  readonly acrossShards: 'refuse' | 'atomic'
  readonly isResharding?: boolean
  /** Matches the names of the calls. */
  readonly only?: RegExp
}

function allowedRefusals(orm: string, tableShards: number, { acrossShards }: Variant): string[] {
  return [
    ...(acrossShards === 'refuse' ? ['several keys'] : []),
    // SKIP LOCKED over several physical tables.
    ...(orm === 'kysely' && tableShards > 0 ? ['lock'] : []),
  ]
}

export function ormsOnShards(engine: Engine, tableShards: number, variants: readonly Variant[]) {
  engineSuiteWith(describe)(engine, `ORMs on ${engine} with ${tableShards} table shards`, () => {
    let server: Awaited<ReturnType<typeof startServer>>
    let shop: Shop
    beforeAll(async () => {
      await installOrms(engine === 'postgres' ? engine : 'mysql')
      server = await startServer(engine)
      shop = await openShop(engine, server.url, { tableShards, require: requireIn() })
    }, 900_000)
    afterAll(() => Promise.resolve(shop?.close()).finally(() => server?.stop()), 120_000)

    describe.each(variants)('%j', (variant) => {
      it.for(ormNames)(
        '%s gives the answers, errors and tables of one database',
        { timeout: 900_000 },
        async (orm) => {
          const pool = shop.shop.pool({ acrossShards: variant.acrossShards })
          const { same, refused, wrong } = await compareOrm(shop, orm, pool, variant)
          const allowed = allowedRefusals(orm, tableShards, variant)
          expect(wrong).toEqual({})
          expect(Object.entries(refused).filter(([name]) => !allowed.includes(name))).toEqual([])
          expect(same.length).toBeGreaterThan(0)
          if (variant.acrossShards === 'refuse')
            expect(refused['several keys']).toMatch(/acrossShards/)
        },
      )
    })
  })
}
