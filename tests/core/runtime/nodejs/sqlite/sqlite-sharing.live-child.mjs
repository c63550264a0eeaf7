// Opens a file as a process does whose SQLite has the version named, and keeps it until it is killed.
import { loadSqlite } from '../../../../../dist/core/runtime/nodejs/sqlite/sqlite-library.js'
import { openDatabase } from '../../../../../dist/core/runtime/nodejs/sqlite/sqlite-open.js'

const [path, version] = process.argv.slice(2)
try {
  const database = await openDatabase({ ...loadSqlite(), version }, path, 300)
  database.exec('CREATE TABLE IF NOT EXISTS t (v); INSERT INTO t VALUES (1)')
  process.stdout.write('open\n')
  setInterval(() => database.exec('INSERT INTO t VALUES (2)'), 10)
} catch (error) {
  process.stdout.write(`refused ${JSON.stringify({ ...error, message: error.message })}\n`)
}
