/** The long tests run the same cases on MySQL, and the conformance cases on both engines. */
import { leaseCases } from './cases.ts'

leaseCases('mariadb')
