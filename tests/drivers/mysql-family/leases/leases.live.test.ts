/** The long tests run the same cases on MySQL. */
import { leaseCases } from './cases.ts'

leaseCases('mariadb')
