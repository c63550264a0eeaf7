/** Some calls of each ORM through the pool of shards. `shards.long.test.ts` has all of them. */
import { ormsOnShards } from './shards/suite.ts'

const only = /^(relations|page|upsert twice|error: unique)$|several|serializable|findOrCreate/

ormsOnShards('postgres', 2, [{ acrossShards: 'refuse', only }])
ormsOnShards('mariadb', 2, [{ acrossShards: 'refuse', only }])
