package com.example.payments;

import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Scanner;
import org.springframework.boot.ApplicationRunner;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.config.TopicBuilder;
import org.springframework.kafka.core.KafkaAdmin;
import org.springframework.kafka.core.KafkaTemplate;

/** Publishes a few payments, and then each line that you type. */
@SpringBootApplication
public class Application {
    public static void main(String[] arguments) {
        SpringApplication.run(Application.class, arguments);
    }

    @Bean
    KafkaAdmin.NewTopics topics() {
        return new KafkaAdmin.NewTopics(
                TopicBuilder.name("payments").build(),
                TopicBuilder.name("payments-dlt").build());
    }

    @Bean
    ApplicationRunner publisher(KafkaTemplate<String, String> kafka) {
        return arguments -> {
            List.of("p-1 12.50", "p-1 12.50", "p-2 twelve", "p-3 3").forEach(line -> publish(kafka, line));
            System.out.println("Type an id and an amount, such as: p-4 7.20. Ctrl-C ends everything.");
            Scanner input = new Scanner(System.in, StandardCharsets.UTF_8);
            while (input.hasNextLine()) {
                publish(kafka, input.nextLine());
            }
        };
    }

    private static void publish(KafkaTemplate<String, String> kafka, String line) {
        String[] words = line.strip().split("\\s+");
        if (words.length != 2) {
            System.out.println("A payment is an id and an amount, such as: p-4 7.20");
            return;
        }
        System.out.printf("published: %s %s%n", words[0], words[1]);
        kafka.send("payments", words[0], words[1]).join();
    }
}
