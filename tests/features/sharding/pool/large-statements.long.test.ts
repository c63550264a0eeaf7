import { largeStatementSuite, type Shape } from './large-statements.ts'

const [rows, tenants] = [200_000, 100]

const common: Shape[] = [
  { rows },
  { rows, tenants },
  { rows: 4 * rows, tenants },
  { rows, tenants, cell: 'now()', ratioMax: 3 },
  { rows, table: 'notes' },
  // These only have to fit into the heap. The first three are near the limits of the pool.
  { rows: 100_000, table: 'countries', ratioMax: 5 },
  { rows: 490_000, form: 'list', ratioMax: 6 },
  { rows: 55_000, form: 'script', ratioMax: 8 },
  { rows: 1_500_000, form: 'quotes', ratioMax: 4 },
]

largeStatementSuite('postgres', [
  ...common,
  { rows, tenants, tail: 'RETURNING id' },
  { rows: 100_000, tenants, table: 'accounts', ratioMax: 3.5 },
  { rows, tenants, table: 'orders', tail: 'ON CONFLICT (id) DO UPDATE SET note = excluded.note' },
  // Postgres takes 65,535 parameters. With so few rows, the loaded code is most of the memory.
  { rows: 20_000, tenants, form: 'parameters', ratioMax: 3 },
])

largeStatementSuite('mysql', [
  ...common,
  { rows, tenants, form: 'parameters' },
  { rows, form: 'arrays' },
  // To compare the unique texts of more rows, the server needs gigabytes.
  { rows: 50_000, tenants, table: 'accounts', ratioMax: 3.5 },
  { rows, tenants, form: 'arrays' },
  { rows, tenants, table: 'orders', tail: 'ON DUPLICATE KEY UPDATE note = VALUES(note)' },
])
