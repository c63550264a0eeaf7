/** About 250 calls of six ORMs, through the pool of shards and on one plain database. */
import { ormsOnShards } from './shards/suite.ts'

const variants = (['refuse', 'atomic'] as const).flatMap((acrossShards) => [
  { acrossShards },
  { acrossShards, isResharding: true },
])

for (const engine of ['postgres', 'mysql', 'mariadb'] as const)
  for (const tableShards of [0, 2]) ormsOnShards(engine, tableShards, variants)
