package bank;

import jakarta.servlet.http.HttpServletRequest;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.quartz.Job;
import org.quartz.JobBuilder;
import org.quartz.JobDetail;
import org.quartz.JobExecutionContext;
import org.quartz.SimpleScheduleBuilder;
import org.quartz.Trigger;
import org.quartz.TriggerBuilder;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.cloud.openfeign.EnableFeignClients;
import org.springframework.context.annotation.Bean;
import org.springframework.http.ResponseEntity;
import org.springframework.retry.annotation.EnableRetry;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.RestControllerAdvice;

/** Moves 10 from account a to b beside Spring's usual libraries. It is its own payee. */
@SpringBootApplication
@EnableFeignClients
@EnableRetry
public class Bank {
    static final String DEBIT = "UPDATE account SET balance = balance - 10 WHERE id = 'a'";
    static final String CREDIT = "UPDATE account SET balance = balance + 10 WHERE id = 'b'";

    public static void main(String[] args) {
        SpringApplication.run(Bank.class, args);
    }

    static String decline() {
        throw new IllegalStateException("declined");
    }

    static void pause(long ms) {
        new CompletableFuture<>().completeOnTimeout(null, ms, TimeUnit.MILLISECONDS).join();
    }

    public static class Tick implements Job {
        @Override
        public void execute(JobExecutionContext context) {
            System.out.println("the job has fired");
        }
    }

    @Bean
    JobDetail tick() {
        return JobBuilder.newJob(Tick.class).withIdentity("tick").storeDurably().build();
    }

    @Bean
    Trigger twice(JobDetail tick) {
        return TriggerBuilder.newTrigger().forJob(tick).withSchedule(SimpleScheduleBuilder.repeatSecondlyForTotalCount(2)).build();
    }

    @RestControllerAdvice
    static class Errors {
        @ExceptionHandler
        ResponseEntity<String> show(Exception error, HttpServletRequest request) {
            return ResponseEntity.status(request.getRequestURI().startsWith("/wallet-") ? 200 : 500)
                    .body(error + " / " + error.getCause());
        }
    }
}
