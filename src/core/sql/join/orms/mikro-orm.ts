/**
 * Statements in a transaction of MikroORM, through the Knex or Kysely transaction that its `EntityManager` holds.
 */
import { errorMessage } from '../../../errors/describe-error.ts'
import { isKysely, kyselyRunner } from '../kysely.ts'
import { type AsyncRunner, hasMethods, noTransactionError, type UnitOfWork } from '../runner.ts'
import { isKnex, knexRunner } from './knex.ts'

interface Entity {
  readonly __helper?: { readonly __initialized?: boolean }
}

export interface EntityManager {
  getTransactionContext(): unknown
  flush(): Promise<void>
  refresh(entity: Entity): Promise<unknown>
  getUnitOfWork(): {
    getIdentityMap(): Iterable<Entity>
    getPersistStack(): Set<Entity>
    getRemoveStack(): Set<Entity>
    getOrphanRemoveStack(): Set<Entity>
    unsetIdentity(entity: Entity): void
  }
}

export function isMikroOrm(tx: unknown): tx is EntityManager {
  return hasMethods(tx, 'getTransactionContext', 'getUnitOfWork', 'flush')
}

export function mikroOrmRunner(em: EntityManager): AsyncRunner {
  const handle = em.getTransactionContext()
  const overrides = { handle: handle as object, unitOfWork: unitOfWork(em) }
  if (isKnex(handle)) return { ...knexRunner(handle, 'MikroORM'), ...overrides }
  if (isKysely(handle)) return { ...kyselyRunner(handle, 'MikroORM'), ...overrides }
  throw noTransactionError(
    'an EntityManager of MikroORM without a SQL transaction',
    'pass the em of em.transactional(async (em) => …), or call em.begin() first',
  )
}

function unitOfWork(em: EntityManager): UnitOfWork {
  return {
    flush: () =>
      em.flush().catch((error: unknown) => {
        // The caller is a hook or subscriber of a flush, which goes on after it.
        if (!errorMessage(error).includes('from inside lifecycle hook')) throw error
      }),
    mark() {
      const uow = em.getUnitOfWork()
      const before = new Set(uow.getIdentityMap())
      // Otherwise the next flush writes the refused changes, or later work computes with their values.
      return async () => {
        const entities = [...uow.getPersistStack(), ...uow.getIdentityMap()]
        for (const entity of entities) if (!before.has(entity)) uow.unsetIdentity(entity)
        uow.getPersistStack().clear()
        uow.getRemoveStack().clear()
        uow.getOrphanRemoveStack().clear()
        for (const entity of before) if (entity.__helper?.__initialized) await em.refresh(entity)
      }
    },
  }
}
