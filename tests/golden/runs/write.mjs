/** `node tests/golden/runs/write.mjs` lets release 0.3 write `0.3.db.gz` anew. Run it after adding a case. */
import fs from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { gzipSync } from 'node:zlib'
import { builtRelease, newStore, releases } from '../stores.mjs'
import { writeRuns } from './builds.mjs'

const store = await newStore('sqlite')
const [file, copy] = ['runs.db', 'copy.db'].map((name) => join(store.address.folder, name))
try {
  await writeRuns(builtRelease(releases['0.3']), file)
  const database = new DatabaseSync(file)
  database.prepare('VACUUM INTO ?').run(copy)
  database.close()
  fs.writeFileSync(new URL('0.3.db.gz', import.meta.url), gzipSync(fs.readFileSync(copy)))
} finally {
  await store.stop()
}
