// The configuration of Prisma 8. Prisma 7 has schema.prisma.
import { defineConfig } from "@prisma/orm-postgres/config";
import { definePrismaConfig } from "prisma/config";

export default definePrismaConfig({ orm: defineConfig({ contract: "./contract.prisma" }) });
