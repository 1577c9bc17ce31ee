package shop

import com.fasterxml.jackson.annotation.JsonSubTypes
import com.fasterxml.jackson.annotation.JsonTypeInfo
import io.github.onced.spring.Once
import io.github.onced.spring.Service
import java.math.BigDecimal
import java.util.concurrent.CompletableFuture

// The twin of ServiceTest.InJava, which ServiceTest compiles.

data class OrderV1(val id: String, val amount: BigDecimal)

data class OrderV2(val id: String, val amount: BigDecimal, val coupon: String? = null, val channel: String = "web")

sealed interface Command

data class Capture(val id: String) : Command

data class Refund(val id: String) : Command

@JsonTypeInfo(use = JsonTypeInfo.Id.NAME, property = "type")
@JsonSubTypes(JsonSubTypes.Type(Paid::class, name = "paid"), JsonSubTypes.Type(Open::class, name = "open"))
sealed interface Status

data class Paid(val amount: BigDecimal) : Status

data class Open(val reason: String) : Status

open class Payments {
    @Once(key = "#id", request = "#order", failedFor = [Service.Declined::class], notStartedFor = [Service.Down::class])
    open fun charge(id: String, order: Any, bank: Runnable): List<Status> {
        bank.run()
        return listOf(Paid(BigDecimal("10.50")), Open("rest"))
    }

    @Once(key = "#id", request = "#order")
    open fun first(id: String, order: OrderV1, bank: Runnable) = bank.run()

    @Once(key = "#id", request = "#order", formerOperations = ["shop.Payments.first"])
    open fun second(id: String, order: OrderV2, bank: Runnable = Runnable {}) = bank.run()

    @Once(key = "#id", request = "#command")
    open fun execute(id: String, command: Command, bank: Runnable) = bank.run()

    @Once(key = "#id", request = "#id")
    open fun later(id: String, bank: Runnable): CompletableFuture<Unit> = CompletableFuture.supplyAsync { bank.run() }
}

class InKotlin(private val payments: Payments) : Service {
    override fun charge(id: String, cents: Int, bank: Runnable): Any = payments.charge(id, cents, bank)

    override fun beforeDeploy(id: String, bank: Runnable) = payments.first(id, OrderV1(id, BigDecimal.TEN), bank)

    override fun afterDeploy(id: String, channel: String?, bank: Runnable) {
        val order = OrderV2(id, BigDecimal.TEN)
        payments.second(id, if (channel == null) order else order.copy(channel = channel), bank)
    }

    override fun execute(id: String, refund: Boolean, bank: Runnable) =
        payments.execute(id, if (refund) Refund(id) else Capture(id), bank)

    override fun later(id: String, bank: Runnable) = payments.later(id, bank).join()
}

open class ReturnsResult {
    @Once(key = "#id")
    open fun pay(id: String): Result<String> = runCatching { error("declined") }
}

open class ReturnsResults {
    @Once(key = "#id")
    open fun pay(id: String): List<Result<String>> = listOf()
}

open class Suspends {
    @Once(key = "#id")
    open suspend fun pay(id: String) {}
}

open class CallsItself {
    @Once(key = "#id")
    open fun pay(id: String, cents: Int = 1) {}

    open fun payOne() = pay("a")
}

class NotOpen {
    @Once(key = "#id")
    fun pay(id: String) {}
}
