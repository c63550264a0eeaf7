import { createConnection } from 'mysql2/promise'

const connection = await createConnection(process.argv[2])
await connection.query("select get_lock('a', 0)")
await connection.query("select release_lock('a')")
const rss = process.memoryUsage.rss()
await connection.end()
console.log(Math.round(rss / 2 ** 20))
