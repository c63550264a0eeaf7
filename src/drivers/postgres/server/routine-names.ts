/**
 * The names under which the driver's functions are installed. Statements use those of the files in `../routines`.
 */
import {
  type InstalledNames,
  installedNames,
} from '../../../core/runtime/migrations/sql-routines.ts'
import { routinesOf } from '../../../core/runtime/migrations/sql-schema.ts'
import { postgresJobSchema } from '../jobs/schema.ts'
import { cacheSchema, postgresStoreSchema, searchSchema } from './schema.ts'

const schemas = [postgresStoreSchema, searchSchema, cacheSchema, postgresJobSchema]

export const routineNames: InstalledNames = installedNames(
  schemas.flatMap((schema) => routinesOf(schema, 'postgres')),
)
