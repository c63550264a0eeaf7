// Sends one large statement through the pool of shards or a plain client, and prints the count and the peak memory of the process.
const { engine, urls, isPlain, shape } = JSON.parse(process.argv[2])
const { table = 'items', rows: count, tenants = 1, form = 'literals', tail = '', cell } = shape
const isPostgres = engine === 'postgres'
const { default: library } = await import(isPostgres ? 'pg' : 'mysql2/promise')
const connect = (url) =>
  isPostgres
    ? new library.Pool({ connectionString: url })
    : library.createPool({ uri: url, multipleStatements: true })

async function openPool() {
  const { holdfast } = await import('holdfast')
  const { byHash, shards } = await import('holdfast/data')
  const { [engine]: driver } = await import(`holdfast/drivers/${engine}`)
  const databases = { a: driver(connect(urls.a)), b: driver(connect(urls.b)) }
  const node = holdfast({ namespace: 'large', otherwise: databases.a, observe: [] })
  const shop = shards(node, 'shop', {
    databases,
    placement: byHash({ buckets: 64 }),
    tables: { items: 'user_id', orders: 'user_id', accounts: 'user_id' },
    broadcast: ['countries'],
    rowsMax: 100_000,
    // A copy takes the whole broadcast in one statement, which needs over 30 s on a slow and busy machine.
    timeoutMs: 600_000,
    defaultDatabase: 'a',
  })
  await node.start()
  return shop.pool({ acrossShards: 'atomic' })
}

const each = (make) => Array.from({ length: count }, (_, id) => make(id))
const valuesOf = (id) => [1 + (id % tenants), id, `note ${id}`]
const tupleOf = (id) => `(${1 + (id % tenants)}, ${id}, ${cell ?? `'note ${id}'`})`
const placeholdersOf = (id) =>
  isPostgres ? `($${3 * id + 1}, $${3 * id + 2}, $${3 * id + 3})` : '(?, ?, ?)'
const insert = `INSERT INTO ${table} (user_id, id, note) VALUES`
const select = 'SELECT id FROM items WHERE user_id = 1 AND'
const forms = {
  literals: () => [`${insert} ${each(tupleOf)} ${tail}`],
  parameters: () => [`${insert} ${each(placeholdersOf)} ${tail}`, each(valuesOf).flat()],
  arrays: () => [`${insert} ? ${tail}`, [each(valuesOf)]],
  script: () => [each((id) => `${insert} ${tupleOf(id)}`).join(';\n')],
  list: () => [`${select} id IN (${each((id) => id)})`],
  quotes: () => [`${insert} (1, 1, md5('${"a''".repeat(count)}'))`],
}

const client = isPlain ? connect(urls.plain) : await openPool()
const result = await client.query(...forms[form]())
const [header] = isPostgres ? [] : result
const written = isPostgres
  ? (result.rowCount ?? result.length)
  : (header.affectedRows ?? header.length)
const { maxRSS, userCPUTime } = process.resourceUsage()
const report = { written, peakMb: maxRSS >> 10, cpuMs: Math.round(userCPUTime / 1_000) }
process.stdout.write(JSON.stringify(report), () => process.exit(0))
